# The workflow. Each stage runs the script of its name, and runs again when its params or deps change
# (docs/design.md). The deps name a stage's main code. data/code/STAGE.json stands for all the code that
# it imports, and data/inputs/STAGE.json for the files that parameters name; `check` writes both.

# Names are those of metrics/train.json; epochs count from 1. dvc_plots/ opens without a network.
# Name a file inside an output under `y`: as a plot's own name, it fails experiments in a new clone.
plots:
  - loss.total:
      x: step
      y: {metrics/train/plots/steps/loss/total.tsv: total}
  - loss.dice:
      x: step
      y: {metrics/train/plots/steps/loss/dice.tsv: dice}
  - loss.intersection:
      x: step
      y: {metrics/train/plots/steps/loss/intersection.tsv: intersection}
  - loss.consistency:
      x: step
      y: {metrics/train/plots/steps/loss/consistency.tsv: consistency}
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
    outs: # persist: a fault found here must cost nothing
      - data/code: {persist: true}
      - data/inputs/download.json: {persist: true}
      - data/inputs/sources: {persist: true}
      - data/inputs/compute_flow.json: {persist: true}
      - data/inputs/compute_features.json: {persist: true}
      - data/inputs/parse_text.json: {persist: true}
      - data/inputs/find_candidates.json: {persist: true}
      - data/inputs/train.json: {persist: true}
      - data/inputs/evaluate.json: {persist: true}

  download:
    foreach: ${datasets}
    do:
      desc: Put the dataset in data/raw (MovingShapes is generated)
      cmd: python stages/download.py ${key}
      params:
        - datasets.${key}
      deps:
        - stages/download.py
        - src/losh/data/datasets
        - data/code/download.json
        - data/inputs/download.json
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
        - src/losh/data/frames.py
        - data/code/extract_frames.json
        - data/inputs/download.json # changes with each trial, which must time this stage
        - data/raw/${key}
      outs:
        - data/frames/${key}

  evaluate: # runs after train, but stands here so that `dvc exp show` begins with the scores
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
        - src/losh/networks/backbones
        - src/losh/networks/losh
        - src/losh/evaluate/evaluation.py
        - data/code/evaluate.json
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

  compute_flow:
    foreach: ${datasets}
    do:
      desc: RAFT flow between annotated frames and their neighbours, both directions
      cmd: python stages/compute_flow.py ${key}
      params:
        - flow
      deps:
        - stages/compute_flow.py
        - src/losh/data/flow
        - data/code/compute_flow.json
        - data/frames/${key}
        - data/inputs/compute_flow.json
      outs:
        - data/flow/${key}
      metrics:
        - metrics/data/${key}/flow.json:
            cache: false

  parse_text:
    foreach: ${datasets}
    do:
      desc: The short, subject-centric expression of each long one
      cmd: python stages/parse_text.py ${key}
      params:
        - short_text
      deps:
        - stages/parse_text.py
        - src/losh/short_text/shorten.py
        - data/code/parse_text.json
        # The whole folder: `dvc exp run` in a new clone fails at a part of an output.
        - data/raw/${key}
        - data/inputs/parse_text.json
      outs:
        - data/short_text/${key}.csv
      metrics:
        - metrics/data/${key}/short_text.json:
            cache: false

  compute_features:
    foreach: ${datasets}
    do:
      desc: Cache what frozen encoders and detectors see; empty for other models
      cmd: python stages/compute_features.py ${key}
      deps:
        - stages/compute_features.py
        - data/code/compute_features.json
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
        - data/code/find_candidates.json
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
      - data/code/train_data.json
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
      - short_text.mode # the model file records it
    deps:
      - stages/train.py
      - src/losh/bases/${model.base}
      - src/losh/bases/deformable
      - src/losh/networks/backbones
      - src/losh/networks/losh
      - src/losh/train/building.py
      - src/losh/train/clip_task.py
      - src/losh/train/consistency.py
      - src/losh/train/criterion.py
      - src/losh/train/optimizers.py
      - src/losh/train/step.py
      - src/losh/train/trainer.py
      - src/losh/train/training.py
      - data/code/train.json
      - data/train_data.json
      - data/inputs/train.json
    outs:
      - data/model
      - metrics/train/plots # DVCLive's curves: the plots above name those that are shown
    plots: # an output of its own: `dvc exp run` in a new clone fails at a picture inside a folder
      - metrics/train/curves.png
    metrics: # not in outs, where `cache: false` would keep this stage out of DVC's run cache
      - metrics/train.json:
          cache: false

  report:
    desc: One page of all that was measured, beside the committed scores if you changed something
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
      - src/losh/evaluate/report
      - data/code/report.json
      - metrics/data
      - metrics/eval
      - metrics/plots
      - metrics/train
      - metrics/train.json
      - data/train_data.json # for the picture of the flow
      - data/evaluate
      - data/short_text
    outs:
      - metrics/report/index.html
