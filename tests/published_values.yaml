# Published values of the recipes, a second time and by hand. A key is a pattern in a recipe's name;
# of several that fit, the last wins. Sources: docs/datasets.md.

.:
  frames.short_side: null
  short_text.prefer_published: true
  model: {text_encoder: roberta-base, backbone.name: video_swin_t, backbone.motion_channels: 0}
  model.backbone.checkpoint: torchvision
  train: {start_from: null, start_without: [], expressions_per_window: 1}
  train.resize_filter: pil_bilinear
  train.backbone_frozen_stages: 0
  train.text_encoder_learning_rate: 0.0
  train.clip_norm: 0.1
  train.warmup_steps: 0
  train.schedule: milestones
  train.flip: 0.5
  train.augmentation.mirror: before_resizing
  train.augmentation.short_text: 0.0
  train.precision: fp32
  train.seed: 42
  train.tf32: true # PyTorch 1.10 or 1.11 on A6000, A40 or RTX 3090
  evaluate.tf32: true
  train.validation_fraction: 0.0
  train.losses: {auxiliary: true, intersection_form: hard}
  evaluate: {rule: long, precision: fp32, order: file, threshold: 0.5, chunk: null}
a2d: {train.datasets: [a2d_sentences]}
youtube_vos: {train.datasets: [refer_youtube_vos]}
joint: {train.datasets: [refcoco, refcoco_plus, refcocog, refer_youtube_vos]}
pretrain_refcoco: {train.datasets: [refcoco, refcoco_plus, refcocog]}
to_jhmdb: {datasets.jhmdb_sentences.require_sample_list: true}
to_davis: {datasets.refer_davis17.kind: refer_davis17, evaluate.chunk: 36}

# The method.
^(mttr|referformer|sgmg|samwise):
  model: {short_stream: false, cross_attention: false}
  train.losses: {intersection: 0.0, consistency: 0.0}
^released:
  model: {short_stream: true, cross_attention: false}
  train.losses: {intersection: 0.8, consistency: 0.0}
^losh:
  model: {short_stream: true, cross_attention: true, cross_attention_blocks: 2}
  model.cross_attention_place: inside
  model.cross_attention_start: aligned
  train.losses: {intersection: 0.8, consistency: 40.0}
  train.consistency: {levels: [0, 1], distance: cosine, occlusion: true, stop_gradient: none}
  flow.model: raft

# MTTR: its README, configurations and code.
^(mttr|released|losh_(?!referformer|sgmg|samwise)):
  model: {base: mttr, backbone.drop_path: 0.1}
  mttr: {d_model: 256, num_heads: 8, ffn_dim: 2048, dropout: 0.1, encoder_layers: 3}
  mttr.decoder_layers: 3
  mttr.num_queries: 50
  mttr.kernel_dim: 8
  mttr.epochs: null
  mttr.losses: {reference: 2.0, focal: 2.0, dice: 5.0, no_object: 0.1, mask_stride: 1}
  mttr.losses.encoder_reference: 0.0
  mttr.losses.encoder_reference_streams: both
  frames: {window: 12, keep: windows}
  train: {learning_rate: 1e-4, backbone_learning_rate: 1e-5, weight_decay: 1e-4, gamma: 0.4}
  train.augmentation: {clips: windows, reverse: 0.0, short_sides: [], crop.probability: 0.0}
  train.augmentation.colour: {probability: 0.0, permutation: 0.0}
  train.precision: fp16
  train.last_batch: keep
  train.epochs: 30
  train.batch_size: 4
  train.milestones: [1] # what the released codes run
  train.short_side: 360
  train.long_side: 640
  evaluate.batch_size: 3
^losh_(refer_you|you): {train.milestones: [20]} # what they intend
^(mttr|released|losh)_a2d:
  frames: {window: 10, jpeg_quality: lossless}
  train: {epochs: 70, batch_size: 12, milestones: [20, 40, 60], short_side: 320, long_side: 576}
^mttr_a2d: {train.batch_size: 6, train.milestones: [50]}

# ReferFormer and SgMg: their READMEs, options and code. BASE is the base's name.
referformer|sgmg:
  model.backbone.drop_path: 0.2
  BASE: {d_model: 256, num_heads: 8, ffn_dim: 2048, dropout: 0.1, encoder_layers: 4}
  BASE.decoder_layers: 4
  BASE.num_queries: 5
  BASE.feature_levels: 4
  BASE.points: 4
  BASE.epochs: null
  BASE.losses: {reference: 2.0, box: 5.0, giou: 2.0, encoder_reference: 0.0, focal: 2.0, dice: 5.0}
  frames: {window: 5, keep: windows}
  train: {last_batch: drop, weight_decay: 5e-4, gamma: 0.1, short_side: 360, long_side: 8192}
  train.epochs: 6
  train.milestones: [3, 5]
  train.start_from: checkpoints/BASE_pretrain_refcoco.safetensors
  train.start_without: [base.class_heads]
  model.backbone.checkpoint: null
  train.sampling_weights: null
  train.augmentation: {clips: sparse, reverse: 0.0, reach: 3, long_side: 640}
  train.augmentation.boxes: transformed
  train.augmentation.short_sides: [288, 320, 352, 392, 416, 448, 480, 512]
  train.augmentation.crop: {probability: 0.5, short_sides: [400, 500, 600], sides: [384, 600]}
  train.augmentation.crop.keeps: some
  train.augmentation.crop.final_short_sides: []
  train.augmentation.colour: {probability: 0.5, brightness: 32.0}
losh_(referformer|sgmg): {train.augmentation.reach: 1}
(referformer|sgmg)_(a2d|pretrain): {evaluate.batch_size: 2}
(referformer|sgmg)_a2d: {frames.keep: all, frames.jpeg_quality: lossless, train.long_side: 640}
(referformer|sgmg).*(scratch|pretrain|joint):
  train: {start_from: null, start_without: []}
  model.backbone.checkpoint: torchvision
(referformer|sgmg)_refer.*scratch: {train.epochs: 10, train.milestones: [6, 8]}
referformer:
  train.tf32: convolutions # the release leaves it to PyTorch; its V100s had none
  evaluate.tf32: convolutions
  model.base: referformer
  BASE: {mask_layers: 3, mask_channels: 8}
  train: {learning_rate: 1e-4, backbone_learning_rate: 5e-5, batch_size: 8}
  train.augmentation.colour: {contrast: 0.5, saturation: 0.5, hue: 18.0, permutation: 0.5}
  train.augmentation.colour.clip: never
  train.augmentation.colour.when: before_resizing
referformer_a2d: {train.batch_size: 16}
referformer_a2d.*scratch:
  frames.window: 6
  BASE.dropout: 0.0
  train: {weight_decay: 1e-4, epochs: 12, milestones: [8, 10], batch_size: 8}
referformer_joint:
  train: {epochs: 12, milestones: [8, 10], batch_size: 32}
sgmg:
  model.base: sgmg
  BASE.losses: {focal_low: 2.0, dice_low: 5.0}
  train: {learning_rate: 2.5e-5, backbone_learning_rate: 1.25e-5, batch_size: 2}
  train.augmentation: {reverse: 0.3, mirror: after_resizing, colour.when: after_resizing}
  train.augmentation.colour: {contrast: 0.2, saturation: 0.2, hue: 0.0, permutation: 0.2}
  train.augmentation.colour.clip: after_brightness
  evaluate.precision: fp16
sgmg_refer.*scratch:
  train: {learning_rate: 5e-5, backbone_learning_rate: 2.5e-5, precision: fp16}
sgmg_(a2d|pretrain): {train.augmentation.mirror: before_resizing}
sgmg_a2d:
  train: {batch_size: 4, augmentation.reverse: 0.0, augmentation.colour.when: before_resizing}
  evaluate.precision: fp32
(referformer|sgmg)_pretrain:
  frames.window: 1
  train: {epochs: 12, milestones: [8, 10], batch_size: 64, text_encoder_learning_rate: 1e-5}
  train.long_side: 640
  train.augmentation: {clips: windows, reverse: 0.0, long_side: 800}
  train.augmentation.short_sides: [480, 512, 544, 576, 608, 640, 672, 704, 736, 768]
  train.augmentation.crop.final_short_sides: [296, 328, 360, 392, 416, 448, 480, 512]
  train.augmentation.crop.final_long_side: 640
  train.augmentation.colour: {probability: 0.0, permutation: 0.0}
sgmg_pretrain:
  train: {epochs: 11, batch_size: 4, text_encoder_learning_rate: 2.5e-6}
  evaluate.precision: fp32

# Clips on each GPU.
youtube_vos|joint: {train.micro_batch: 1}
_a2d: {train.micro_batch: 3}
(referformer|sgmg)_a2d|pretrain: {train.micro_batch: 2}
a2d.*scratch: {train.micro_batch: 1}

# SAMWISE: its guide to training, options and code.
samwise:
  model: {base: samwise, backbone.name: sam2_b, backbone.checkpoint: facebook/sam2-hiera-base-plus}
  BASE: {d_model: 256, num_heads: 8, dropout: 0.1, adapter_dim: 256, side: 1024, chunk: 8}
  BASE.ffn_dim: 128
  BASE.hsa_windows: [8, 4, 2]
  BASE.correction_head: true
  BASE.object_score: true
  BASE.losses: {focal: 1.0, dice: 1.0, correction: 1.0}
  frames.window: 8
  train: {epochs: 4, batch_size: 4, micro_batch: 1, last_batch: drop, seed: 0, flip: 0.0}
  train.start_from: checkpoints/samwise_pretrain_refcoco.pth
  train.short_side: 1024
  train.long_side: 1024
  train.learning_rate: 1e-5
  train.backbone_learning_rate: 0.0
  train.weight_decay: 0.0
  train.clip_norm: 1.0
  train.schedule: steps
  train.milestones: [60000]
  train.gamma: 0.1
  train.augmentation: {clips: local, reverse: 0.0, short_sides: [], crop.probability: 0.0}
  train.augmentation.colour: {probability: 0.0, permutation: 0.0}
  evaluate: {chunk: null, batch_size: 1, short_side: 1020, long_side: 1024}
samwise_mevis:
  train: {datasets: [mevis], epochs: 1, augmentation.clips: sparse, augmentation.reach: 3}
samwise_pretrain:
  BASE: {hsa_windows: null, correction_head: false, object_score: false}
  frames.window: 1
  train: {start_from: null, epochs: 6, batch_size: 32, micro_batch: null, learning_rate: 1e-4}
  train.clip_norm: 0.1
  train.augmentation.clips: windows
  evaluate: {short_side: null, long_side: null}
losh_samwise:
  model: {cross_attention_blocks: 1, cross_attention_start: zero}
  train: {losses.consistency: 1.0, consistency.levels: [2]}
losh_samwise_mevis: {train.augmentation.reach: 1}
