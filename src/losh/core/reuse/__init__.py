"""Change tracking: which finished work DVC and scratch/ may hand back.

If a file under a stage's deps in dvc.yaml changes, the stage computes anew. These are all excuses:

1. The file is a Python module whose program is the same (`ast_digest`).
2. It is a Python module that the stage does not import (`code`).
3. DVC ignores it.

A stage that keeps videos applies this to its own dataset video by video. Watching a stage can miss
a read, so it only adds reruns and excuses none. It adds what the stage imports or reads beyond its
deps, also the outputs of other stages. A needless rerun is the smaller harm.

A stage needs these modules; tests/test_layers.py lists every name that stages import:

- `cache_key` names work by its code, parameters and files.
- `items` writes, finds and checks finished work under such names, and `store` removes it.
- `video_cache` is the loop of a stage that makes an item of each video.
- `watching` surrounds a running stage, and notices an edit meanwhile.

Behind them, `code` follows imports, `ast_digest` digests a module without its comments,
`loaded_files` sees what else is opened, and `exemptions` guards the few keys that may change.
`digests` hashes data files, and `added_files` those that no index covers. `dvc_files`, `run_cache`
and `cache_users` read and write DVC's files, and `outdated` asks DVC which stages have yet to run.
`libraries` names those whose versions count, and `skipped_check` serves `dvc repro -s`.
"""
