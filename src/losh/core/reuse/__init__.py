"""Change tracking: which finished work DVC and scratch/ may hand back.

The rule: work is reused only if all that its stage was given or seen to read is unchanged. A saving
that cannot check its own assumption has no place here; a needless rerun is the smaller harm.

A stage needs these three modules; tests/test_layers.py lists every name that stages import:

- `cache_key` names work by its code, parameters and files.
- `items` keeps finished videos under such names.
- `watching` surrounds a running stage, and notices an edit meanwhile.

Behind them, `code` follows imports, `program` digests a module without its comments,
`loaded_files` sees what else is opened, and `exemptions` guards the few keys that may change.
`digests` hashes data files. `dvc_files`, `run_cache` and `cache_users` read and write DVC's files.
"""
