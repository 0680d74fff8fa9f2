"""Functions by which earlier releases corrected the chooser. Only users' programs call them."""

import re
from collections.abc import Callable, Sequence
from dataclasses import replace

import numpy as np

from losh.video_tool.candidates.candidate import Candidate
from losh.video_tool.chooser.answers import Answer
from losh.video_tool.chooser.appearance import CLASSES, CUES, MEN, SCALE, WOMEN, Looks
from losh.video_tool.chooser.inputs import Object
from losh.video_tool.chooser.kinds import CONFIDENT, MAX_ABSENCE
from losh.video_tool.words.wording import as_caption

LASTING, LACKING, SURER, UNCHANGING, CLEARLY = 3, 0.7, 0.4, 0.65, 4.0
HOPELESS, CLOSE, MORE_LOOKS = 0.002, 0.9, 5
THERE, BRIEF = CONFIDENT, MAX_ABSENCE


def having(looks: Looks, thing: str, embed: Callable[[str], np.ndarray]) -> np.ndarray:
    """Return by how many log odds each object is more like one with a thing than like any: [N]."""
    named = [(f"{label} with {thing}", label) for label in looks.labels]
    gains = np.stack([embed(as_caption(one)) - embed(as_caption(bare)) for one, bare in named])
    return SCALE * ((looks.embeddings + looks.surroundings) / 2 * gains).sum(1)


def classes_of(looks: Looks, probes: np.ndarray) -> list[str]:
    """Return each object's label, or else the one of `CLASSES` that SigLIP clearly prefers."""
    odds = SCALE * (looks.embeddings + looks.surroundings) / 2 @ probes[-len(CLASSES) :].T
    odds += CLEARLY * (np.array(looks.labels)[:, None] == CLASSES)
    return [CLASSES[best] for best in odds.argmax(1)]


def without_sex(text: str) -> str:
    """Return a text in lower case, with "person" for each word that names a male or a female."""
    return re.sub(rf"\b({'|'.join(sorted(MEN | WOMEN))})\b", "person", text.lower())


def weighed(result: Answer, odds: np.ndarray) -> Answer:
    """Add log odds [N] to an answer's objects. A plural stays as it is: it takes brief ones too."""
    if result.several or not np.ptp(odds):
        return result
    shares = result.if_present * np.exp(odds - odds.max())
    return replace(result, if_present=shares / shares.sum())


def by_duration(candidates: Sequence[Candidate]) -> np.ndarray:
    """Return each candidate's log odds by `LASTING`."""
    return np.log([min(len(one.regions), LASTING) for one in candidates])


def over_time(blind: Answer, seen: Answer, objects: Sequence[Object]) -> np.ndarray:
    """Return the log odds that looks add in a video, beyond their weight in a photo."""
    cues = np.array([one.cues for one in objects])
    unchanging = cues[:, CUES.index("sex")] + cues[:, CUES.index("kind")]
    by_looks = np.log(seen.if_present + 1e-9) - np.log(blind.if_present + 1e-9)
    return SURER * by_looks + UNCHANGING * unchanging
