"""The short stream's masks for the report's strips, where the rule does not run that stream.

The scores choose these few samples. Running it for all would slow every evaluation.
"""

from losh.core.runtime.ranks import Rank
from losh.data.clips.samples import Sample
from losh.inference.encoding import sample_masks
from losh.inference.finished_parts import FinishedParts, read_masks
from losh.inference.job import Job
from losh.inference.masks import Cost, Predicted, SampleMasks
from losh.inference.predict import Step
from losh.inference.segmenter import SampleSet


def predict_streams(job: Job, sample: Sample, kept: FinishedParts) -> SampleMasks | None:
    """Return a sample's masks with the stream that the rule leaves unused, if there is one."""
    has_two = job.has_network and job.model.config["model"].get("short_stream", True)
    if not has_two or job.params.rule != "long":
        return None
    step, wanted = Step(job, kept, Rank()), SampleSet([sample], job.store, job.root)
    key = "both streams", step.question(sample)
    if not step.find(key, [sample]):
        both = job.segmenter.with_both_streams()
        found = [sample_masks(x) for _, x in both.annotated_frames(wanted)] if both else []
        step.keep(Predicted(), key, [sample], found, Cost())
    return next(iter(read_masks(kept.item(key), list[SampleMasks])), None)
