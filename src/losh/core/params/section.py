"""What all sections of params.yaml share: base class, types of numbers, errors in one line."""

import difflib
from collections.abc import Callable, Iterator
from typing import Annotated, Literal, get_args

from pydantic import BaseModel, ConfigDict, Field, ValidationError, WrapValidator

from losh.errors import Settings, UserError

Fraction = Annotated[float, Field(ge=0, le=1)]
Positive = Annotated[float, Field(gt=0)]
NotNegative = Annotated[float, Field(ge=0)]
Count = Annotated[int, Field(ge=1)]
# A larger value is a typo that would exhaust the machine's memory.
Side = Annotated[int, Field(ge=32, le=8192)]
BatchSize = Annotated[int, Field(ge=1, le=65536)]
Epochs = Annotated[int, Field(ge=1, le=100_000)]
Seed = Annotated[int, Field(ge=0, le=2**32 - 1)]
OnError = Literal["stop", "skip"]
Precision = Literal["auto", "fp32", "bf16", "fp16"]


class Section(BaseModel):
    """A part of params.yaml.

    Unknown keys are errors, a word is never taken for a number, and numbers are finite. The string
    under a field is its meaning in docs/reference/parameters.md; what follows "Published:" is the
    value of the publications. Its first sentence and that value are the comment in params.yaml.
    """

    model_config = ConfigDict(
        extra="forbid",
        frozen=True,
        strict=True,
        allow_inf_nan=False,
        use_attribute_docstrings=True,
    )


class Conflict(ValueError):
    """Values that do not go together. `fixes` are as in UserError, by keys within the section."""

    def __init__(self, what: str, *fixes: Settings) -> None:
        super().__init__(what)
        self.fixes = fixes


def takes(what: str) -> WrapValidator:
    """Word the refusal of a union in one line; pydantic's own would name each branch."""

    def check(value: object, validate: Callable[[object], object]) -> object:
        try:
            return validate(value)
        except ValidationError:
            raise ValueError(f"takes {what}, not {value!r}") from None

    return WrapValidator(check)


TF32 = Annotated[bool | Literal["convolutions"], takes("false, convolutions or true")]
JpegQuality = Annotated[
    Annotated[int, Field(ge=1, le=100)] | Literal["lossless"],
    takes("a whole number from 1 to 100, or lossless"),
]
Scale = Annotated[
    Annotated[float, Field(gt=0, le=8)] | Literal["auto"],
    takes("a number above 0 and at most 8, auto or null"),
]


def refusal(error: ValidationError, where: str, section: str = "") -> UserError:
    """Return the error that `explain` words, with the fixes of a `Conflict`."""
    fault = error.errors()[0]
    prefix = "".join(f"{key}." for key in _keys_of(fault["loc"], section))
    fixes = getattr(fault.get("ctx", {}).get("error"), "fixes", ())
    whole = ({prefix + key: value for key, value in fix.items()} for fix in fixes)
    return UserError(f"{where}: {explain(error, section)}", "", *whole)


def _keys_of(place: tuple[str | int, ...], section: str) -> list[str | int]:
    # After a dataset's name pydantic inserts its kind, which is not a key of the file.
    keys = [part for i, part in enumerate(place) if i != 2 or place[0] != "datasets"]
    return [section, *keys] if section else keys


def explain(error: ValidationError, section: str = "") -> str:
    """Describe the first fault in one line: the key, what it takes, what it was given.

    Args:
        section: put before the key, where only one section was validated.
    """
    fault = error.errors()[0]
    keys = _keys_of(fault["loc"], section)
    name = "".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in keys)
    name = name.lstrip(".") or "the file"
    if fault["type"] == "extra_forbidden":
        return f"{name} is not a parameter. {_nearest(str(keys[-1]))}"
    if fault["type"] == "missing":
        places = [one["loc"] for one in error.errors() if one["type"] == "missing"]
        if more := [".".join(map(str, _keys_of(place, section))) for place in places[1:]]:
            return (
                f"{name} is missing, and also {', '.join(more)}. Add them "
                "(docs/reference/parameters.md says what they take)"
            )
        return f"{name} is missing. Add it (docs/reference/parameters.md says what it takes)"
    if fault["loc"][:1] == ("datasets",) and len(fault["loc"]) == 2:
        return _no_kind(name, fault["input"])
    if fault["type"] == "model_type":
        advice = "Write them below it" if keys else "`losh recipe moving_shapes_losh` writes ours"
        return f"{name} has no parameters. {advice}"
    if fault["type"] == "string_pattern_mismatch" and name.endswith("backbone.name"):
        names = (
            "video_swin, video_swin_t/s/b, resnet50/101, sam2_t/b/l, timm/NAME, dinov2 or siglip"
        )
        return f"{name} is {fault['input']!r}. Take {names}"
    message = fault["msg"].removeprefix("Value error, ")
    if fault["type"] == "value_error":
        return f"{name}: {message}" if keys else message
    value = fault.get("input")
    shown = "" if isinstance(value, dict) else f", not {value!r:.100}"
    return f"{name}: {message[:1].lower() + message[1:]}{shown}"


def _no_kind(name: str, entry: object) -> str:
    """Describe an entry of `datasets` that is of none of the kinds."""
    fields = (model.model_fields.get("kind") for model in _sections(Section))
    kinds = sorted({kind for one in fields if one for kind in get_args(one.annotation)})
    published = ", ".join(kind for kind in kinds if kind != "folder")
    advice = f"Write `kind: folder` below it for your own videos, or take one of {published}"
    if not isinstance(entry, dict) or entry.get("kind") is None:
        return f"{name}.kind is missing. {advice}"
    close = difflib.get_close_matches(str(entry["kind"]).lower(), kinds, n=1)
    hint = f" ({close[0]}?)" if close else ""
    return f"{name}.kind is {entry['kind']!r}, which is no kind of dataset{hint}. {advice}"


def _nearest(key: str) -> str:
    """Suggest the parameter whose name is closest to an unknown key."""
    names = {name for model in _sections(Section) for name in model.model_fields}
    if key in names:
        return "It belongs to another section: remove it here"
    close = difflib.get_close_matches(key, sorted(names), n=1)
    return f"Did you mean {close[0]}?" if close else "Remove it"


def _sections(model: type[Section]) -> Iterator[type[Section]]:
    for below in model.__subclasses__():
        yield below
        yield from _sections(below)
