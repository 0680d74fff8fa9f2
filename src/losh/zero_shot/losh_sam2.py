"""losh_sam2: the short text says what, the long text says which, and SAM 2 tracks it."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any, ClassVar

from losh.candidates.candidate import Candidate, Candidates, Chooser, Expressions, Ranking
from losh.candidates.key_frames import KeyFrames, read_key_frames
from losh.candidates.proposals import Proposer
from losh.candidates.rules import CHOSEN, CUES, ChoiceRule, Rules, choose
from losh.media.videos import Video
from losh.pretrained.weights import find_weights
from losh.short_text.wording import subject_of
from losh.zero_shot.model import CandidateModel, missing_weights


@dataclass(frozen=True)
class LoshSam2(CandidateModel):
    """Proposes objects in a few key frames, and follows only the chosen ones."""

    name: str = field(default="losh_sam2", kw_only=True)

    rules: ClassVar[tuple[ChoiceRule, ...]] = (*CUES, "best", "union")
    needs_neighbours: ClassVar[bool] = False

    def proposals(
        self, video: Video, sentences: Expressions
    ) -> tuple[list[list[Candidate]], KeyFrames]:
        """See CandidateModel. Sentences with one subject share their candidates."""
        for name in missing_weights(self.name, self.params):
            find_weights(name)  # all now, so that no later sentence needs the network
        frames = read_key_frames(video, self.params.key_frames)
        subjects = [subject_of(short) for _, short in sentences]
        objects = Proposer(frames, self.params, self.device).propose(set(subjects))
        proposed = {
            subject: [Candidate.of(regions, video.count) for regions in of_subject]
            for subject, of_subject in objects.items()
        }
        return [proposed[subject] for subject in subjects], frames

    def find(self, video: Video, sentences: Expressions) -> Candidates:
        """See CandidateModel; they are those of the long expressions.

        Those that no rule chooses have masks in key frames only, unless `track_all` is set.
        """
        rankings = {ranking.sentence: ranking for ranking in self.propose(video, sentences)}
        found = {long: _storable(ranking) for long, ranking in rankings.items()}
        winners, others = [], []
        for long, options in found.items():
            chosen = [one for rule in CUES for one in choose(options, long, rule)]
            count = rankings[long].count
            winners += options[:count]
            others += [one for one in options[count:] if self.params.track_all or one in chosen]
        self._set_masks(video, winners, [])
        self._set_masks(video, others, winners)  # apart, or they would widen the winners' window
        return found

    def _set_masks(
        self, video: Video, candidates: Sequence[Candidate], done: Sequence[Candidate]
    ) -> None:
        known = [one.prompts for one in done]
        every = [*done, *self.tracked(video, [c for c in candidates if c.prompts not in known])]
        for candidate in candidates:
            candidate.masks = next(one.masks for one in every if one.prompts == candidate.prompts)

    @property
    def own_chooser(self) -> Chooser:
        """See CandidateModel."""
        return Rules(self.params, self.device)

    @property
    def index(self) -> dict[str, Any]:
        """See CandidateModel."""
        return {"prompt": "long", "all_tracked": self.params.track_all}

    @property
    def reads_short(self) -> bool:
        """See CandidateModel."""
        return True


def _storable(ranking: Ranking) -> list[Candidate]:
    """Return copies of the options, marked where the rule long_short would choose others."""
    is_marked = choose(ranking.options, ranking.sentence, "long_short") != ranking.chosen
    return [
        replace(
            one, cues=one.cues | ({CHOSEN: float(i < len(ranking.chosen))} if is_marked else {})
        )
        for i, one in enumerate(ranking.options)
    ]
