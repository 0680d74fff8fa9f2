"""Follow what was chosen: track its candidates, keep a plural's apart, and apply corrections."""

from collections.abc import Sequence
from dataclasses import replace

from losh.core.media.masks import Rle, area, share_within, union
from losh.core.media.videos import Video
from losh.core.runtime.progress import Progress
from losh.errors import UserError
from losh.video_tool.candidates.candidate import ONE_OF_ALL, Candidate, Target
from losh.video_tool.candidates.neighbours import SURE
from losh.video_tool.pretrained.prompts import Prompt
from losh.video_tool.tracking.correcting import assign_prompts
from losh.video_tool.tracking.instances import instances
from losh.video_tool.tracking.shot_tracker import ShotTracker
from losh.video_tool.tracking.track_termination import terminate_unsupported


def follow_targets(tracker: ShotTracker, targets: Sequence[Target]) -> list[list[Candidate]]:
    """Return the objects of each target with their masks in every frame.

    Raises:
        UserError: a prompt lies outside the video, or a target's prompts all exclude.
    """
    parts = [_parts_of(target, tracker.video) for target in targets]
    tracked = iter(follow_candidates(tracker, [one for group, _ in parts for one in group]))
    return [
        _corrected(tracker, _distinct(tracker, [next(tracked) for _ in group]), clicks)
        for group, clicks in parts
    ]


def _parts_of(target: Target, video: Video) -> tuple[list[Candidate], list[Prompt]]:
    """Return what is tracked first, and the prompts that correct it."""
    parts = [target] if isinstance(target, Candidate | Prompt) else list(target or ())
    candidates = [part for part in parts if isinstance(part, Candidate)]
    clicks = [part for part in parts if isinstance(part, Prompt)]
    for click in clicks:
        click.check(video)
    if candidates or not clicks:
        return candidates, clicks
    first = next((click for click in clicks if not click.exclude), None)
    if first is None:
        raise UserError("all points exclude", "Also give an option, a box or a point on the object")
    return [Candidate(1.0, [], prompts=(replace(first, by_user=True),))], clicks


def follow_candidates(tracker: ShotTracker, candidates: Sequence[Candidate]) -> list[Candidate]:
    """Return copies of candidates with their masks in every frame; all share one pass."""
    objects = [one.prompts for one in candidates if one.prompts]
    objects = [prompts for i, prompts in enumerate(objects) if prompts not in objects[:i]]
    objects.sort(key=repr)  # neighbours affect each other, but not by the order of the sentences
    for prompts in objects:
        prompts[0].check(tracker.video)
    masks: list[list[Rle | None]] = [[] for _ in objects]
    given = [{prompt.frame: prompt for prompt in prompts if prompt.mask} for prompts in objects]
    missing = [i for i, own in enumerate(given) if len(own) != tracker.video.count]
    known = [(i, own[t]) for i, own in enumerate(given) if i not in missing for t in sorted(own)]
    for i, prompt in Progress(known, "outline closely", unit="mask", leave=False) if known else ():
        masks[i].append(tracker.outline(prompt))
    if missing:
        for i, found in zip(missing, tracker.track([objects[i] for i in missing]), strict=True):
            masks[i] = found
    return [
        _with_masks(one, masks[objects.index(one.prompts)], tracker) if one.prompts else one
        for one in candidates
    ]


def _distinct(tracker: ShotTracker, group: list[Candidate]) -> list[Candidate]:
    """Return a plural's tracked candidates as `instances`, each only where its kind is detected.

    All of a class are followed by those left over.
    """
    if len(group) < 2 or not all(one.prompts for one in group):
        return group
    count, labels = len(group), _detected_as(group)
    group = _supported(group, labels)
    if all(one.cues.get(ONE_OF_ALL) == count for one in group):
        group = group + _supported(follow_candidates(tracker, _left_over(group)), labels)
    tracks = instances([o.masks for o in group], [{p.frame for p in o.prompts} for o in group])
    kept = [_with_masks(*pair, tracker) for pair in zip(group, tracks, strict=True)]
    return kept[:count] + [one for one in kept[count:] if any(one.masks)]


def _detected_as(group: list[Candidate]) -> set[str]:
    """Return the classes that the detector has given to a plural's members: a car may be a bus."""
    return {one.label for one in group} | {
        found.label
        for one in group
        for region in one.regions
        for found in one.detections.get(region.frame, ())
        if found.box == region.detected and (found.label == "person") == (one.label == "person")
    }


def _supported(group: list[Candidate], labels: set[str]) -> list[Candidate]:
    def masks(one: Candidate) -> list[Rle | None]:
        smallest = min(area(region.mask) for region in one.regions)
        return terminate_unsupported(one.masks, one.detections, labels, smallest)

    return [replace(one, masks=masks(one)) if one.detections else one for one in group]


def _left_over(group: list[Candidate]) -> list[Candidate]:
    """Return each sure detection that no track covers, as a candidate of its own.

    In a crowd the key frames link the wrong objects, and a track follows only one of them.
    """
    left = []
    for one in group:
        for region, prompt in zip(one.regions, one.prompts, strict=False):
            if region.confidence < SURE:
                continue
            masks = [mask for other in group if (mask := other.masks[region.frame])]
            if not (masks and share_within(region.mask, union(masks)) > 0.5):
                left.append(replace(one, regions=(region,), prompts=(prompt,)))
    return left


def _corrected(
    tracker: ShotTracker, candidates: list[Candidate], clicks: Sequence[Prompt]
) -> list[Candidate]:
    shares = assign_prompts(clicks, [one.masks for one in candidates])
    return [
        _with_masks(one, tracker.correct(one.masks, own, one.prompts), tracker) if own else one
        for one, own in zip(candidates, shares, strict=True)
    ]


def _with_masks(candidate: Candidate, masks: list[Rle | None], tracker: ShotTracker) -> Candidate:
    return replace(candidate, masks=masks, confidences=tracker.confidences(masks))
