"""losh_sam2: detectors propose objects, LoSh or rules choose among them, and SAM 2 tracks."""

import sys
from dataclasses import dataclass, field, replace
from typing import Any, ClassVar

from losh.core.media.videos import StoredVideo, Video
from losh.core.params.zero_shot import ChoiceRule
from losh.core.runtime.hashes import sha256_of
from losh.core.runtime.hub import model_size
from losh.networks.pretrained.weights import find_weights, is_at_hand
from losh.video_tool.candidates.candidate import (
    CHOSEN,
    Candidate,
    Candidates,
    Chooser,
    Expressions,
    Ranking,
)
from losh.video_tool.candidates.key_frames import KeyFrames
from losh.video_tool.candidates.proposals import Proposer
from losh.video_tool.candidates.rules import CUES, Rules, choose
from losh.video_tool.candidates.scene import propose_scene
from losh.video_tool.candidates.stored import START
from losh.video_tool.candidates.trained import TrainedChooser, chooser_file
from losh.video_tool.words.noun_phrases import subject_of
from losh.video_tool.zero_shot.model import CandidateModel, missing_weights


@dataclass(frozen=True)
class LoshSam2(CandidateModel):
    """Proposes objects in a few key frames, and follows only the chosen ones."""

    name: str = field(default="losh_sam2", kw_only=True)

    rules: ClassVar[tuple[ChoiceRule, ...]] = (*CUES, "best", "union")
    needs_neighbours: ClassVar[bool] = False

    def proposals(
        self, video: Video, sentences: Expressions
    ) -> tuple[list[list[Candidate]], KeyFrames]:
        """See CandidateModel. Rules get the objects of the subject, a trained chooser the scene."""
        for name in missing_weights(self.name, self.params):
            find_weights(name)  # all now, so that no later sentence needs the network
        chooser = self.chooser or self.own_chooser
        if isinstance(chooser, TrainedChooser):
            chooser.loaded()  # a wrong file is refused before the search
        frames = self.key_frames(video)
        if len(frames) < video.count and not isinstance(video, StoredVideo):  # a stage has many
            print(
                f"note: searching {len(frames)} of {video.count} frames. For more, raise "
                "zero_shot.key_frames in params.yaml, or --key-frames of `losh predict`",
                file=sys.stderr,
            )
        proposer = Proposer(frames, self.params, self.device)
        if isinstance(chooser, TrainedChooser):
            return propose_scene(proposer, [long for long, _ in sentences], video.count), frames
        subjects = [subject_of(short) for _, short in sentences]
        objects = proposer.propose(set(subjects))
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
        winners = [options[: len(rankings[long].chosen)] for long, options in found.items()]
        known, late = {}, []
        for group, followed in zip(winners, self.followed(video, winners), strict=True):
            for one, tracked in zip(group, followed, strict=False):
                one.masks = known[repr(one.prompts)] = tracked.masks
            late.append(
                [replace(o, cues=o.cues | {START: o.frame}) for o in followed[len(group) :]]
            )
        others = []  # followed apart, so that the winners' masks are those of `start`
        for (long, options), group in zip(found.items(), winners, strict=True):
            chosen = [*options[:1], *(one for rule in CUES for one in choose(options, long, rule))]
            others += [o for o in options[len(group) :] if self.params.track_all or o in chosen]
        new = self.tracked(video, [one for one in others if repr(one.prompts) not in known])
        known |= {repr(one.prompts): one.masks for one in new}
        for one in others:
            one.masks = known[repr(one.prompts)]
        return {long: found[long] + more for long, more in zip(found, late, strict=True)}

    @property
    def own_chooser(self) -> Chooser:
        """See CandidateModel: the one that `zero_shot.chooser` names."""
        if self.params.chooser in (None, "rules"):
            return Rules(self.params, self.device)
        return TrainedChooser(self.params, self.device, chooser_file(self.params.chooser))

    @property
    def index(self) -> dict[str, Any]:
        """See CandidateModel."""
        index = {"prompt": "long", "all_tracked": self.params.track_all}
        chooser = self.own_chooser
        return index | (
            {"chooser": sha256_of(chooser.path)} if isinstance(chooser, TrainedChooser) else {}
        )

    @property
    def description(self) -> str:
        """See CandidateModel; it also says what chooses."""
        return f"{super().description}; chooser: {self.params.chooser or 'rules'}"

    def download_size(self, search: bool = True) -> int:
        """See CandidateModel; a trained chooser also needs its word encoder."""
        chooser, size = self.own_chooser, super().download_size(search)
        if search and isinstance(chooser, TrainedChooser) and not is_at_hand(chooser.word_encoder):
            size += model_size(chooser.word_encoder)
        return size

    @property
    def reads_short(self) -> bool:
        """See CandidateModel."""
        return True


def _storable(ranking: Ranking) -> list[Candidate]:
    """Return copies of the options with the cues START and CHOSEN."""
    return [
        replace(one, cues=one.cues | {START: one.frame, CHOSEN: float(i < len(ranking.chosen))})
        for i, one in enumerate(ranking.options)
    ]
