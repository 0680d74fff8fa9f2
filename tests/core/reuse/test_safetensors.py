"""A stage notices the weight files that any code opens by safetensors."""

import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
from safetensors.numpy import save_file

from losh.core.reuse.loaded_files import read_record

LISTEN = "from losh.core.reuse import loaded_files; loaded_files.listen()"
USES = {
    "from safetensors.numpy import load_file": "load_file('w.safetensors')",
    "from safetensors import safe_open": "safe_open(Path('w.safetensors'), framework='np')",
    "import safetensors": "assert isinstance(safetensors.safe_open('w.safetensors', 'np'), "
    "safetensors.safe_open | None)",
}


@pytest.mark.parametrize("imports_first", [False, True])
@pytest.mark.parametrize("imported", USES)
def test_a_file_is_recorded_however_the_opener_was_imported(imported, imports_first, tmp_path):
    save_file({"x": np.ones(1)}, tmp_path / "w.safetensors")
    lines = [imported, LISTEN] if imports_first else [LISTEN, imported]
    lines += ["from pathlib import Path"]
    lines += [f"with loaded_files.recording(Path('record'), [Path.cwd()], []): {USES[imported]}"]
    subprocess.run([sys.executable, "-c", "\n".join(lines)], cwd=tmp_path, check=True)
    assert read_record(Path(tmp_path, "record")).get("w.safetensors")
