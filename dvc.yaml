# The workflow: one script, one stage, one section of params.yaml, one package of src/losh
# (docs/design.md).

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

stages:
  check:
    desc: >-
      Check all parameters and the files that they name; the digests of those files, stage by stage
    cmd: python stages/check.py
    always_changed: true
    deps:
      - stages/check.py
      - src/losh/check.py
    outs: # persist: a fault found here must cost nothing
      - data/inputs/download.json:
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
        - src/losh/datasets
        - src/losh/download
        - src/losh/media/decoding.py
        - src/losh/media/masks.py
        - src/losh/moving_shapes
        - src/losh/params/data.py
        - src/losh/short_text/colours.py
        - src/losh/tables.py
        - data/inputs/download.json # constant: it makes `check` run first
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
        - src/losh/datasets
        - src/losh/frames.py
        - src/losh/media/decoding.py
        - src/losh/media/masks.py
        - src/losh/media/windows.py
        - src/losh/params/data.py
        - src/losh/short_text/colours.py
        - data/raw/${key}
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
        - src/losh/flow
        - src/losh/media/decoding.py
        - src/losh/media/masks.py
        - src/losh/media/resizing.py
        - src/losh/media/stores.py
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
        - src/losh/runtime/tagger.py
        - src/losh/short_text/colours.py
        - src/losh/short_text/negation.py
        - src/losh/short_text/openings.py
        - src/losh/short_text/parse.py
        - src/losh/short_text/sides.py
        - src/losh/short_text/shorten.py
        - src/losh/short_text/subject.py
        - src/losh/short_text/tags.py
        - src/losh/short_text/words.py
        - src/losh/tables.py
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
        - src/losh/candidates/close_ups.py
        - src/losh/candidates/key_frames.py
        - src/losh/candidates/proposals.py
        - src/losh/candidates/regions.py
        - src/losh/chooser/appearance.py
        - src/losh/chooser/inputs.py
        - src/losh/chooser/scenes.py
        - src/losh/chooser/words.py
        - src/losh/clips/samples.py
        - src/losh/features/compute.py
        - src/losh/features/detections.py
        - src/losh/features/looks.py
        - src/losh/features/plan.py
        - src/losh/features/scenes.py
        - src/losh/frozen/recipe.py
        - src/losh/frozen/store.py
        - src/losh/frozen/text.py
        - src/losh/frozen/vision.py
        - src/losh/frozen/weights.py
        - src/losh/media/decoding.py
        - src/losh/media/masks.py
        - src/losh/media/resizing.py
        - src/losh/media/stores.py
        - src/losh/media/videos.py
        - src/losh/media/windows.py
        - src/losh/model/structures.py
        - src/losh/pretrained/computing.py
        - src/losh/pretrained/detectors.py
        - src/losh/pretrained/prompts.py
        - src/losh/pretrained/sam2.py
        - src/losh/pretrained/siglip.py
        - src/losh/pretrained/weights.py
        - src/losh/short_text/colours.py
        - src/losh/short_text/negation.py
        - src/losh/short_text/openings.py
        - src/losh/short_text/sides.py
        - src/losh/short_text/tags.py
        - src/losh/short_text/things.py
        - src/losh/short_text/wording.py
        - src/losh/short_text/words.py
        - src/losh/tracking/pictures.py
        - data/frames/${key}
        - data/short_text/${key}.csv
        - data/raw/${key} # true boxes
        - data/inputs/compute_features.json # encoders and sizes, not the head or the losses
      outs:
        - data/features/${key}

  find_candidates:
    foreach: ${datasets}
    do:
      desc: Detect and track candidate objects (zero-shot models only)
      cmd: python stages/find_candidates.py ${key}
      params:
        - zero_shot
      deps:
        - stages/find_candidates.py
        - src/losh/candidates
        - src/losh/chooser/answers.py
        - src/losh/chooser/appearance.py
        - src/losh/chooser/files.py
        - src/losh/chooser/geometry.py
        - src/losh/chooser/inputs.py
        - src/losh/chooser/mirror.py
        - src/losh/chooser/network.py
        - src/losh/chooser/words.py
        - src/losh/clips/samples.py
        - src/losh/media/decoding.py
        - src/losh/media/masks.py
        - src/losh/media/resizing.py
        - src/losh/media/stores.py
        - src/losh/media/videos.py
        - src/losh/media/windows.py
        - src/losh/model/cross_attention.py
        - src/losh/model/files.py
        - src/losh/model/header.py
        - src/losh/model/layers.py
        - src/losh/model/streams.py
        - src/losh/model/structures.py
        - src/losh/params/zero_shot.py
        - src/losh/pretrained
        - src/losh/runtime/precision.py
        - src/losh/short_text/colours.py
        - src/losh/short_text/negation.py
        - src/losh/short_text/openings.py
        - src/losh/short_text/sides.py
        - src/losh/short_text/tags.py
        - src/losh/short_text/things.py
        - src/losh/short_text/wording.py
        - src/losh/short_text/words.py
        - src/losh/tracking
        - src/losh/zero_shot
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
    deps:
      - stages/train_data.py
      - src/losh/train_data.py
      - data/frames
      - data/flow
      - data/features
      - data/short_text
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
      - src/losh/backbones
      - src/losh/bases/${model.base}
      - src/losh/bases/__init__.py
      - src/losh/bases/contract.py
      - src/losh/bases/deformable
      - src/losh/bases/task.py
      - src/losh/chooser
      - src/losh/clips
      - src/losh/configuration.py
      - src/losh/frozen
      - src/losh/inference/cached.py
      - src/losh/inference/overlap.py
      - src/losh/inference/predictor.py
      - src/losh/inference/text_cache.py
      - src/losh/legacy/model_files.py
      - src/losh/legacy/parameters.py
      - src/losh/media/decoding.py
      - src/losh/media/masks.py
      - src/losh/media/resizing.py
      - src/losh/media/stores.py
      - src/losh/media/windows.py
      - src/losh/model
      - src/losh/params/model.py
      - src/losh/params/training.py
      - src/losh/pretrained/weights.py
      - src/losh/runtime/distributed.py
      - src/losh/runtime/precision.py
      - src/losh/short_text/colours.py
      - src/losh/short_text/negation.py
      - src/losh/short_text/openings.py
      - src/losh/short_text/sides.py
      - src/losh/short_text/tags.py
      - src/losh/short_text/things.py
      - src/losh/short_text/wording.py
      - src/losh/short_text/words.py
      - src/losh/train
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
      deps:
        - stages/evaluate.py
        - src/losh/backbones
        - src/losh/bases/${model.base}
        - src/losh/bases/__init__.py
        - src/losh/bases/contract.py
        - src/losh/bases/deformable
        - src/losh/candidates
        - src/losh/chooser
        - src/losh/clips/batches.py
        - src/losh/clips/dataset.py
        - src/losh/clips/samples.py
        - src/losh/clips/transform.py
        - src/losh/evaluate
        - src/losh/frozen
        - src/losh/inference
        - src/losh/legacy/model_files.py
        - src/losh/media
        - src/losh/model
        - src/losh/moving_shapes/scene.py
        - src/losh/moving_shapes/truth.py
        - src/losh/params/evaluate.py
        - src/losh/params/model.py
        - src/losh/pretrained
        - src/losh/runtime/distributed.py
        - src/losh/runtime/precision.py
        - src/losh/segmenters
        - src/losh/short_text/colours.py
        - src/losh/short_text/negation.py
        - src/losh/short_text/openings.py
        - src/losh/short_text/sides.py
        - src/losh/short_text/tags.py
        - src/losh/short_text/things.py
        - src/losh/short_text/wording.py
        - src/losh/short_text/words.py
        - src/losh/tracking
        - src/losh/zero_shot
        - data/model
        - data/features/${key}
        - data/frames/${key}
        - data/short_text/${key}.csv
        - data/candidates/${key}
        - data/inputs/evaluate.json
      outs:
        - data/evaluate/${key}
      metrics:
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
      - src/losh/report
      - src/losh/train/curves.py
      - metrics/eval
      - metrics/plots
      - metrics/train
      - metrics/train.json
      - data/evaluate
      - data/short_text
    outs:
      - metrics/report/index.html
