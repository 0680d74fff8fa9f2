# The workflow. Each stage runs the script of its name, and runs again when its params or deps change
# (docs/design.md). `make deps` writes the lines of src/losh from the scripts' imports.

# Names are those of metrics/train.json; epochs count from 1. dvc_plots/ opens without a network.
plots:
  - loss.total:
      x: step
      y:
        metrics/train/plots/metrics/loss/total.tsv: total
      x_label: epoch
      y_label: loss.total
      title: Training loss (loss.total)
  - validation.mean_iou:
      x: step
      y:
        metrics/train/plots/metrics/validation/mean_iou.tsv: mean_iou
      x_label: epoch
      y_label: validation.mean_iou
      title: Validation (validation.mean_iou)
  - metrics/live/plots: # by step, while a training runs; no output, since it holds times
      x: step

stages:
  check:
    desc: >-
      Check all parameters, and write down for each stage the data, files and models that they name
    cmd: python stages/check.py
    always_changed: true
    deps:
      - stages/check.py
      - src/losh/commands/check.py
    outs: # persist: a fault found here must cost nothing
      - data/inputs/download.json:
          persist: true
      - data/inputs/sources:
          persist: true
      - data/inputs/compute_flow.json:
          persist: true
      - data/inputs/compute_features.json:
          persist: true
      - data/inputs/parse_text.json:
          persist: true
      - data/inputs/find_candidates.json:
          persist: true
      - data/inputs/train.json:
          persist: true
      - data/inputs/evaluate.json:
          persist: true

  download:
    foreach: ${datasets}
    do:
      desc: Put the dataset in data/raw (MovingShapes is generated)
      cmd: python stages/download.py ${key}
      params:
        - datasets.${key}
      deps:
        - stages/download.py
        - src/losh/core/media/containers.py
        - src/losh/core/media/contrast.py
        - src/losh/core/media/decoding.py
        - src/losh/core/media/images.py
        - src/losh/core/media/masks.py
        - src/losh/core/media/patches.py
        - src/losh/core/media/pictures.py
        - src/losh/core/media/tiffs.py
        - src/losh/core/params/data.py
        - src/losh/core/runtime/spreadsheets.py
        - src/losh/core/tables.py
        - src/losh/data/datasets
        - src/losh/data/download
        - src/losh/data/moving_shapes
        - src/losh/short_text/colours.py
        - data/inputs/download.json # it also makes `check` run first
        - data/inputs/sources/${key}.json # the digest of the dataset's files
      outs:
        - data/raw/${key}

  extract_frames:
    foreach: ${datasets}
    do:
      desc: Pack the frames that windows need, and the masks, into one file per video
      cmd: python stages/extract_frames.py ${key}
      params:
        - frames
      deps:
        - stages/extract_frames.py
        - src/losh/core/media/containers.py
        - src/losh/core/media/contrast.py
        - src/losh/core/media/decoding.py
        - src/losh/core/media/images.py
        - src/losh/core/media/masks.py
        - src/losh/core/media/patches.py
        - src/losh/core/media/pictures.py
        - src/losh/core/media/tiffs.py
        - src/losh/core/media/windows.py
        - src/losh/core/params/data.py
        - src/losh/data/datasets
        - src/losh/data/frames.py
        - src/losh/short_text/colours.py
        - data/raw/${key}
        - data/inputs/download.json # a reader outside the folders above
      outs:
        - data/frames/${key}

  compute_flow:
    foreach: ${datasets}
    do:
      desc: RAFT flow between annotated frames and their neighbours, both directions
      cmd: python stages/compute_flow.py ${key}
      params:
        - flow
      deps:
        - stages/compute_flow.py
        - src/losh/core/media/images.py
        - src/losh/core/media/masks.py
        - src/losh/core/media/resizing.py
        - src/losh/core/media/stores.py
        - src/losh/data/flow
        - data/frames/${key}
        - data/inputs/compute_flow.json
      outs:
        - data/flow/${key}

  parse_text:
    foreach: ${datasets}
    do:
      desc: The short, subject-centric expression of each long one
      cmd: python stages/parse_text.py ${key}
      params:
        - short_text
      deps:
        - stages/parse_text.py
        - src/losh/core/runtime/spreadsheets.py
        - src/losh/core/tables.py
        - src/losh/short_text/colours.py
        - src/losh/short_text/negation.py
        - src/losh/short_text/openings.py
        - src/losh/short_text/parse.py
        - src/losh/short_text/shorten.py
        - src/losh/short_text/sides.py
        - src/losh/short_text/subject.py
        - src/losh/short_text/tags.py
        - src/losh/short_text/words.py
        # The whole folder: `dvc exp run` in a new clone fails at a part of an output.
        - data/raw/${key}
        - data/inputs/parse_text.json
      outs:
        - data/short_text/${key}.csv

  compute_features:
    foreach: ${datasets}
    do:
      desc: Cache what frozen networks see (bases light and objects); empty for other models
      cmd: python stages/compute_features.py ${key}
      deps:
        - stages/compute_features.py
        - src/losh/bases/objects/appearance.py
        - src/losh/bases/objects/inputs.py
        - src/losh/bases/objects/scenes.py
        - src/losh/bases/objects/words.py
        - src/losh/core/media/images.py
        - src/losh/core/media/masks.py
        - src/losh/core/media/patches.py
        - src/losh/core/media/resizing.py
        - src/losh/core/media/stores.py
        - src/losh/core/media/tiles.py
        - src/losh/core/media/videos.py
        - src/losh/core/media/windows.py
        - src/losh/core/params/model.py
        - src/losh/core/params/zero_shot.py
        - src/losh/core/runtime/precision.py
        - src/losh/data/clips/samples.py
        - src/losh/data/clips/scale.py
        - src/losh/masking/candidates/association.py
        - src/losh/masking/candidates/close_ups.py
        - src/losh/masking/candidates/key_frames.py
        - src/losh/masking/candidates/neighbours.py
        - src/losh/masking/candidates/outlines.py
        - src/losh/masking/candidates/proposals.py
        - src/losh/masking/candidates/regions.py
        - src/losh/masking/tracking/cuts.py
        - src/losh/masking/tracking/pictures.py
        - src/losh/masking/tracking/thresholds.py
        - src/losh/networks/losh/structures.py
        - src/losh/networks/pretrained/computing.py
        - src/losh/networks/pretrained/detectors.py
        - src/losh/networks/pretrained/focus.py
        - src/losh/networks/pretrained/frozen/recipe.py
        - src/losh/networks/pretrained/frozen/store.py
        - src/losh/networks/pretrained/frozen/text.py
        - src/losh/networks/pretrained/frozen/vision.py
        - src/losh/networks/pretrained/frozen/weights.py
        - src/losh/networks/pretrained/prompts.py
        - src/losh/networks/pretrained/sam2.py
        - src/losh/networks/pretrained/siglip.py
        - src/losh/networks/pretrained/weights.py
        - src/losh/short_text/classes.py
        - src/losh/short_text/colours.py
        - src/losh/short_text/negation.py
        - src/losh/short_text/openings.py
        - src/losh/short_text/scope.py
        - src/losh/short_text/sides.py
        - src/losh/short_text/tags.py
        - src/losh/short_text/things.py
        - src/losh/short_text/wording.py
        - src/losh/short_text/words.py
        - src/losh/train/features/compute.py
        - src/losh/train/features/detections.py
        - src/losh/train/features/looks.py
        - src/losh/train/features/plan.py
        - src/losh/train/features/scenes.py
        - data/frames/${key}
        - data/short_text/${key}.csv
        - data/raw/${key} # true boxes
        - data/inputs/compute_features.json # encoders and sizes, not the head or the losses
      outs:
        - data/features/${key}

  find_candidates:
    foreach: ${datasets}
    do:
      desc: Detect and track candidate objects (zero-shot models and train.fallback only)
      cmd: python stages/find_candidates.py ${key}
      params:
        - zero_shot
      deps:
        - stages/find_candidates.py
        - src/losh/bases/objects/answers.py
        - src/losh/bases/objects/appearance.py
        - src/losh/bases/objects/files.py
        - src/losh/bases/objects/geometry.py
        - src/losh/bases/objects/inputs.py
        - src/losh/bases/objects/kinds.py
        - src/losh/bases/objects/mirror.py
        - src/losh/bases/objects/network.py
        - src/losh/bases/objects/presence.py
        - src/losh/bases/objects/words.py
        - src/losh/core/media/containers.py
        - src/losh/core/media/decoding.py
        - src/losh/core/media/images.py
        - src/losh/core/media/j_and_f.py
        - src/losh/core/media/masks.py
        - src/losh/core/media/patches.py
        - src/losh/core/media/resizing.py
        - src/losh/core/media/stores.py
        - src/losh/core/media/videos.py
        - src/losh/core/media/windows.py
        - src/losh/core/params/model.py
        - src/losh/core/params/zero_shot.py
        - src/losh/core/runtime/precision.py
        - src/losh/data/clips/samples.py
        - src/losh/data/validation.py
        - src/losh/masking/candidates
        - src/losh/masking/sentences/drafts.py
        - src/losh/masking/sentences/grammar.py
        - src/losh/masking/sentences/meaning.py
        - src/losh/masking/sentences/tokens.py
        - src/losh/masking/tracking
        - src/losh/masking/trained_head/subjects.py
        - src/losh/masking/trained_head/untrained.py
        - src/losh/masking/trained_head/words.py
        - src/losh/masking/zero_shot
        - src/losh/networks/losh/cross_attention.py
        - src/losh/networks/losh/files.py
        - src/losh/networks/losh/header.py
        - src/losh/networks/losh/layers.py
        - src/losh/networks/losh/streams.py
        - src/losh/networks/losh/structures.py
        - src/losh/networks/pretrained/computing.py
        - src/losh/networks/pretrained/detectors.py
        - src/losh/networks/pretrained/focus.py
        - src/losh/networks/pretrained/grounding_dino.py
        - src/losh/networks/pretrained/prompts.py
        - src/losh/networks/pretrained/sam2.py
        - src/losh/networks/pretrained/siglip.py
        - src/losh/networks/pretrained/weights.py
        - src/losh/short_text/classes.py
        - src/losh/short_text/colours.py
        - src/losh/short_text/negation.py
        - src/losh/short_text/openings.py
        - src/losh/short_text/scope.py
        - src/losh/short_text/sides.py
        - src/losh/short_text/tags.py
        - src/losh/short_text/things.py
        - src/losh/short_text/wording.py
        - src/losh/short_text/words.py
        - data/frames/${key}
        - data/short_text/${key}.csv
        - data/inputs/find_candidates.json
      outs:
        - data/candidates/${key}

  train_data:
    desc: Write the digests of what train.datasets names, so that no other dataset reruns train
    cmd: python stages/train_data.py
    params:
      - train.datasets
      # By these dvc.lock tells what the training's data were made with (report/provenance.py).
      - datasets
      - frames
      - flow
      - short_text
      - zero_shot
    deps:
      - stages/train_data.py
      - src/losh/data/train_data.py
      - data/frames
      - data/flow
      - data/features
      - data/short_text
      - data/candidates
    outs:
      - data/train_data.json

  train:
    desc: Train LoSh; resumes where it was stopped
    cmd: python stages/train.py
    params:
      - model
      - ${model.base}
      - train
    deps:
      - stages/train.py
      - src/losh/bases/${model.base}
      - src/losh/bases/deformable
      - src/losh/bases/task.py
      - src/losh/core/configuration.py
      - src/losh/core/media/images.py
      - src/losh/core/media/masks.py
      - src/losh/core/media/resizing.py
      - src/losh/core/media/stores.py
      - src/losh/core/media/windows.py
      - src/losh/core/params/model.py
      - src/losh/core/params/start.py
      - src/losh/core/params/training.py
      - src/losh/core/runtime/distributed.py
      - src/losh/core/runtime/precision.py
      - src/losh/data/clips/augmentation.py
      - src/losh/data/clips/batches.py
      - src/losh/data/clips/dataset.py
      - src/losh/data/clips/samples.py
      - src/losh/data/clips/shared_memory.py
      - src/losh/data/clips/transform.py
      - src/losh/data/identity.py
      - src/losh/data/validation.py
      - src/losh/legacy/model_files.py
      - src/losh/legacy/parameters.py
      - src/losh/masking/inference/cached.py
      - src/losh/masking/inference/overlap.py
      - src/losh/masking/inference/predictor.py
      - src/losh/masking/inference/text_cache.py
      - src/losh/networks/backbones
      - src/losh/networks/losh
      - src/losh/networks/pretrained/frozen
      - src/losh/networks/pretrained/weights.py
      - src/losh/short_text/colours.py
      - src/losh/short_text/sides.py
      - src/losh/short_text/words.py
      - src/losh/train/clip_task.py
      - src/losh/train/clip_training.py
      - src/losh/train/consistency.py
      - src/losh/train/continuation.py
      - src/losh/train/criterion.py
      - src/losh/train/curves.py
      - src/losh/train/inputs.py
      - src/losh/train/micro_batch.py
      - src/losh/train/monitor.py
      - src/losh/train/optimizers.py
      - src/losh/train/start_weights.py
      - src/losh/train/stopped.py
      - src/losh/train/trainer.py
      - src/losh/train/training.py
      - data/train_data.json
      - data/inputs/train.json
    outs:
      - data/model
      - metrics/train/plots # DVCLive's curves: the plots above name those that are shown
    plots: # an output of its own: `dvc exp run` in a new clone fails at a picture inside a folder
      - metrics/train/curves.png
    metrics:
      - metrics/train.json:
          cache: false

  evaluate:
    foreach: ${datasets}
    do:
      desc: Score the trained model by the dataset's published protocol
      cmd: python stages/evaluate.py ${key}
      params:
        - evaluate
        - zero_shot # SAM 2 of evaluate.refine
        - train.start_from # evaluate.untrained scores it
      deps:
        - stages/evaluate.py
        - src/losh/bases/${model.base}
        - src/losh/bases/deformable
        - src/losh/core/media/containers.py
        - src/losh/core/media/decoding.py
        - src/losh/core/media/drawing.py
        - src/losh/core/media/images.py
        - src/losh/core/media/j_and_f.py
        - src/losh/core/media/masks.py
        - src/losh/core/media/resizing.py
        - src/losh/core/media/stores.py
        - src/losh/core/media/tiles.py
        - src/losh/core/media/videos.py
        - src/losh/core/media/windows.py
        - src/losh/core/params/evaluate.py
        - src/losh/core/params/model.py
        - src/losh/core/params/start.py
        - src/losh/core/params/training.py
        - src/losh/core/params/zero_shot.py
        - src/losh/core/runtime/distributed.py
        - src/losh/core/runtime/precision.py
        - src/losh/core/runtime/spreadsheets.py
        - src/losh/data/clips/batches.py
        - src/losh/data/clips/dataset.py
        - src/losh/data/clips/samples.py
        - src/losh/data/clips/shared_memory.py
        - src/losh/data/clips/transform.py
        - src/losh/data/identity.py
        - src/losh/data/moving_shapes/scene.py
        - src/losh/data/moving_shapes/truth.py
        - src/losh/evaluate/annotated_frames.py
        - src/losh/evaluate/bootstrap.py
        - src/losh/evaluate/cases.py
        - src/losh/evaluate/davis.py
        - src/losh/evaluate/diagnostics.py
        - src/losh/evaluate/evaluation.py
        - src/losh/evaluate/finished.py
        - src/losh/evaluate/given_masks.py
        - src/losh/evaluate/identity.py
        - src/losh/evaluate/instances.py
        - src/losh/evaluate/main_scores.py
        - src/losh/evaluate/mask_files.py
        - src/losh/evaluate/oracles.py
        - src/losh/evaluate/protocols.py
        - src/losh/evaluate/result_files.py
        - src/losh/evaluate/setup.py
        - src/losh/evaluate/subset.py
        - src/losh/evaluate/untrained.py
        - src/losh/evaluate/video_scorer.py
        - src/losh/evaluate/videos.py
        - src/losh/legacy/model_files.py
        - src/losh/legacy/parameters.py
        - src/losh/masking/inference
        - src/losh/masking/segmenters/factory.py
        - src/losh/masking/segmenters/network.py
        - src/losh/masking/segmenters/segmenter.py
        - src/losh/networks/backbones
        - src/losh/networks/losh
        - src/losh/networks/pretrained/frozen
        - src/losh/networks/pretrained/weights.py
        - src/losh/short_text/colours.py
        - src/losh/short_text/sides.py
        - src/losh/short_text/words.py
        - data/model
        - data/features/${key}
        - data/frames/${key}
        - data/short_text/${key}.csv
        - data/candidates/${key}
        - data/inputs/evaluate.json
      outs:
        - data/evaluate/${key}
      metrics:
        - metrics/main/${key}.json: # `dvc metrics diff --targets metrics/main`
            cache: false
        - metrics/eval/${key}.json:
            cache: false
      plots:
        - metrics/plots/${key}/precision.csv:
            x: threshold
            y: precision
            title: Precision at IoU thresholds
        - metrics/plots/${key}/iou_histogram.csv:
            x: iou
            y: count
            title: IoU distribution

  report:
    desc: One page of all that was measured, with the scores of the commit before beside them
    cmd: python stages/report.py
    params: # all: the page says which differ from the commit's
      - datasets
      - frames
      - flow
      - short_text
      - model
      - ${model.base}
      - train
      - zero_shot
      - evaluate
    deps:
      - stages/report.py
      - src/losh/evaluate/main_scores.py
      - src/losh/evaluate/report
      - src/losh/legacy/parameters.py
      - src/losh/train/curves.py
      - metrics/eval
      - metrics/plots
      - metrics/train
      - metrics/train.json
      - data/evaluate
      - data/short_text
    outs:
      - metrics/report/index.html
