"""Stage check for the tool's models: their files, their networks and their parameters."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from losh.checks.models import ModelChecks, NamedFile, NamedModel, models_named_in
from losh.core.params import Params
from losh.core.params.zero_shot_models import MODELS
from losh.core.runtime.files import resolve_in_repo
from losh.core.runtime.hub import PREFIX
from losh.networks.losh.header import config_of
from losh.video_tool.features.plan import SCENE_NETWORKS


class ToolChecks(ModelChecks):
    """See ModelChecks."""

    def require_settings(self) -> None:
        if trained_chooser(self.params) or self.params.caches_scenes:
            from losh.video_tool.zero_shot.find import refuse_part_of_text  # imports OpenCV

            refuse_part_of_text(self.params.evaluate.candidates)

    def files(self) -> Iterator[NamedFile]:
        for model in zero_shot_models(self.params):
            if not model.is_on_hub:
                advice = "Give a hub name, or the folder of a model"
                path = resolve_in_repo(Path(model.name))
                yield NamedFile(model.key, path, (model.stage,), advice, is_model=True)
        chooser = trained_chooser(self.params) or "embedded"
        if chooser != "embedded" and not chooser.startswith(PREFIX):
            advice = "Give embedded, rules, or a copy of a model file of the recipe losh_objects"
            path = resolve_in_repo(Path(chooser))
            yield NamedFile("zero_shot.chooser", path, ("find_candidates",), advice)
        for key, path in self.scored_files().items():
            advice = "Give a copy of data/model/model.safetensors of a training, or null"
            yield NamedFile(key, path, ("evaluate",), advice)

    def models(self) -> Iterator[NamedModel]:
        yield from zero_shot_models(self.params)
        if chooser := trained_chooser(self.params):
            from losh.video_tool.candidates.trained import chooser_file  # imports the networks

            if chooser.startswith(PREFIX):
                yield NamedModel("zero_shot.chooser", chooser, "find_candidates")
            config = config_of(chooser_file(chooser))
            yield from models_named_in(config, "zero_shot.chooser", "find_candidates")

    def scored_files(self) -> dict[str, Path]:
        name = self.params.evaluate.chooser
        return {} if name is None else {"evaluate.chooser": resolve_in_repo(Path(name))}

    def inputs(self, stage: str) -> dict[str, Any]:
        params = self.params
        found: dict[str, Any] = {"sections": {"zero_shot": params.zero_shot.model_dump()}}
        if stage == "find_candidates" and params.fallback_model:  # these decide what is held out
            keys = {"fallback", "fallback_clips", "datasets", "validation_fraction", "seed"}
            return found | {"train": params.train.model_dump(include=keys)}
        if stage == "find_candidates" and params.zero_shot_model:
            return found | {"model": params.zero_shot_model}
        return found if stage == "evaluate" else {}


def zero_shot_models(params: Params) -> Iterator[NamedModel]:
    """Yield the networks of the section zero_shot that the run loads."""
    keys = {
        "find_candidates": MODELS.get(params.zero_shot_model or params.fallback_model or "", ()),
        "compute_features": SCENE_NETWORKS if params.caches_scenes else (),
        "evaluate": ("sam2",) if params.evaluate.refine else (),
    }
    has_videos = any(not one.kind.startswith("refcoco") for one in params.datasets.values())
    if params.caches_scenes and has_videos:  # there the trained chooser runs in losh_sam2
        keys["evaluate"] = MODELS["losh_sam2"]
    for stage, of_stage in keys.items():
        for key in of_stage:
            yield NamedModel(f"zero_shot.{key}", getattr(params.zero_shot, key), stage)


def trained_chooser(params: Params) -> str | None:
    """Return `zero_shot.chooser` if find_candidates runs a trained one."""
    is_run = "losh_sam2" in (params.zero_shot_model, params.fallback_model)
    is_trained = is_run and params.zero_shot.chooser != "rules"
    return params.zero_shot.chooser if is_trained else None
