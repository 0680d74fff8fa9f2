"""`losh push-model`: a model file and its card on the Hugging Face hub."""

from pathlib import Path
from tempfile import TemporaryDirectory

import yaml
from huggingface_hub import EvalResult, HfApi, ModelCard, ModelCardData
from huggingface_hub.errors import HTTPError

from losh.commands.shared_model import without_folders, write_shared
from losh.commands.summary import recorded_scores
from losh.core.dotted import flat
from losh.core.runtime.files import exists
from losh.core.runtime.hub import MODEL
from losh.core.runtime.layout import DEFAULT_MODEL
from losh.errors import UserError, first_line
from losh.evaluate.main_scores import VARIANT
from losh.model_kinds import kind_of
from losh.networks.found_file import describe_training
from losh.networks.losh.checkpoint import load_model, read_model_file
from losh.networks.losh.files import FROZEN
from losh.networks.losh.header import FALLBACK
from losh.report.provenance import Provenance
from losh.report.scores import numbers

TEXT = """---
{about}
---
# {name}

Given a video and a sentence, it masks the object that the sentence describes. LoSh's file format:

    losh predict VIDEO "the {subject}" -o overlay.mp4 --model hf://{repository}

{training}.{subjects}

## Parameters

```yaml
{parameters}```
"""


def push_model(
    repository: str, model: Path, licence: str, folder: Path | None = None, public: bool = False
) -> None:
    """Put a model file on the hub, with a card of its scores, data, licence and parameters.

    Of a local folder, both hold only the last name.

    Args:
        repository: `owner/name`; made if it does not exist.
        licence: the hub's name for it, such as apache-2.0.
        folder: written instead, and nothing is sent.
        public: whether everyone may read a new repository, and an existing one may be public.

    Raises:
        UserError: it is not a model file, the repository is public, or the hub refuses it.
    """
    own, _ = read_model_file(model, weights=False)
    config = without_folders(own)
    if "model" not in config:
        raise UserError(f"{model} holds no weights, only the name of a model", "Push another")
    if not kind_of(model).runs_tool:
        load_model(model, tokenizer=False)  # nobody could use a file whose weights do not fit
    if folder is not None and exists(folder / "README.md"):
        raise UserError(f"{folder} has a README.md", "Name a new folder for the model's card")
    # The card may lie beside the model itself, if that needs no change.
    is_in_place = folder is not None and exists(folder / MODEL)
    if folder and is_in_place and not (config == own and model.samefile(folder / MODEL)):
        raise UserError(f"{folder} has a {MODEL}", "Name a new folder for the shared copy")
    for key in own.get(FROZEN, {}):
        if (name := flat(config).get(key)) != flat(own).get(key):
            print(
                f"note: users of the model need your folder {name} too: the file lacks it ({key})"
            )
    # The recorded scores are those of the workflow's own model.
    scores = recorded_scores() if model == DEFAULT_MODEL else {}
    provenance = Provenance()
    for dataset in list(scores):
        variant = scores[dataset].get(VARIANT)
        if why := provenance.outdated(dataset) or (variant and f"they are of {variant}"):
            print(f"note: the card has no scores of {dataset}: {why}")
            del scores[dataset]
    results = [
        EvalResult("image-segmentation", name, name, key, value, "Referring video")
        for name, row in scores.items()
        for key, value in numbers(row).items()
    ]
    name = repository.split("/")[-1]
    about = ModelCardData(
        license=licence,
        library_name="losh",
        tags=["referring-video-object-segmentation", config["model"]["base"]],
        datasets=list(config.get("datasets") or {}) or None,
        model_name=name if results else None,
        eval_results=results or None,
    )
    parameters = yaml.safe_dump({key: config[key] for key in ("model", "pipeline")})
    subjects = [*config.get(FALLBACK, {}).get("subjects", ())]
    card = ModelCard(
        TEXT.format(
            about=about.to_yaml(),
            name=name,
            repository=repository,
            training=describe_training(config),
            subject=subjects[0] if subjects else "man in the blue shirt",
            subjects=f" Its subjects: {', '.join(subjects)}." if subjects else "",
            parameters=parameters,
        )
    )
    with TemporaryDirectory() as temporary:
        out = folder or Path(temporary)
        if not is_in_place:
            write_shared(model, out / MODEL)
        card.save(out / "README.md")
        if folder is None:
            _upload(out, repository, public)


def _upload(folder: Path, repository: str, public: bool) -> None:
    """Send a folder. An existing repository keeps its visibility: it may hold other files."""
    hub = HfApi()
    try:
        hub.create_repo(repository, private=not public, exist_ok=True)
        is_private = hub.repo_info(repository).private
        if not (is_private or public):
            raise UserError(
                f"{repository} is public, so nothing was sent",
                "Add --public to publish the model, or name a new repository",
            )
        hub.upload_folder(repo_id=repository, folder_path=folder)
    except (OSError, ValueError, HTTPError) as error:
        raise UserError(
            f"{repository} cannot be written ({first_line(error)})",
            "Give owner/name, and log in with `hf auth login`",
        ) from None
    if is_private:
        print(f"{repository} is private; its settings on the hub can make it public")
