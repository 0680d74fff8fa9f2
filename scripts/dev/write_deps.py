"""Write into dvc.yaml the code that each stage runs. Usage: python scripts/dev/write_deps.py

The lines follow the stage's script. A folder stands for its files where the stage runs them all.
"""

import re
from pathlib import Path

from losh.core.runtime.code import HARMLESS, OF_A_BASE, has_code, stage_code
from losh.core.runtime.files import atomic_write
from losh.core.runtime.layout import PACKAGE, ROOT, SOURCE

BASE = "sgmg"
"""DVC has one list for all bases: the default's. `check` digests what another base adds."""
LISTS = re.compile(rf"^( +- )(stages/(?!check\b)\w+\.py)\n(?: +- {SOURCE}\b.*\n)*", re.MULTILINE)


def deps_of(script: Path) -> list[str]:
    """Return the fewest files and folders that hold a stage's code and no other."""
    code = stage_code(script, [BASE])

    def widest(name: str) -> str:
        for folder in Path(name).parents[-2::-1]:
            modules = filter(has_code, (PACKAGE / folder).rglob("*.py"))
            idle = {file.relative_to(PACKAGE).as_posix() for file in modules} - code
            if idle <= {f"{folder}/__init__.py"} & HARMLESS:
                return folder.as_posix()
        return name

    names = {widest(name) for name in code}
    if script.stem in OF_A_BASE:
        names = names - {f"bases/{BASE}"} | {"bases/${model.base}"}
    return [f"{SOURCE}/{name}" for name in sorted(names)]


def with_deps(graph: str) -> str:
    """Return the text of dvc.yaml with today's lists."""

    def lines(found: re.Match[str]) -> str:
        indent, script = found.groups()
        return "".join(f"{indent}{dep}\n" for dep in [script, *deps_of(ROOT / script)])

    return LISTS.sub(lines, graph)


if __name__ == "__main__":
    with atomic_write(ROOT / "dvc.yaml") as part:
        part.write_text(with_deps((ROOT / "dvc.yaml").read_text("utf-8")), "utf-8")
