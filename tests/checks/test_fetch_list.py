"""The error about a published recipe's missing start lists all that the run needs."""

from pathlib import Path

import pytest
from fixtures.mevis_fixture import make_mevis
from fixtures.tiny_training import ROOT

from losh.checks.fetch_list import RELEASED_STARTS
from losh.checks.named_files import named_files, require_file
from losh.core.configuration import check_params
from losh.core.recipes import recipe_values
from losh.errors import UserError


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "recipes").symlink_to(ROOT / "recipes")
    monkeypatch.chdir(tmp_path)


def error_of(recipe):
    try:
        for named in named_files(check_params(recipe_values(recipe))):
            require_file(named, Path("data/model"))
    except UserError as error:
        return str(error)
    return ""


def test_start_dataset_and_backbones_are_listed_with_links(tmp_path, monkeypatch):
    message = error_of("samwise_mevis")
    for link in (
        "drive.google.com/file/d/1gRGzARDjIisZ3PnCW77Y9TMM_SbV8aaa/view",
        "github.com/henghuiding/MeViS",
        "huggingface.co/facebook/sam2-hiera-base-plus",
        "huggingface.co/roberta-base",
    ):
        assert f"https://{link}" in message
    monkeypatch.setenv("LOSH_MEVIS", str(make_mevis(tmp_path / "source")))
    assert "henghuiding" not in error_of("samwise_mevis")


def test_each_published_start_has_a_way():
    files = [*ROOT.glob("recipes/published/*.yaml"), *ROOT.glob("recipes/no_training/score_*")]
    errors = [error for file in files if (error := error_of(file.stem))]
    assert errors and all("drive.google" in x or "train the recipe" in x for x in errors)


def test_the_links_are_those_of_the_manual():
    rows = (ROOT / "docs/reference/weights.md").read_text().splitlines()
    for title, number in RELEASED_STARTS.values():
        assert any(row.startswith(f"| {title} |") and f"/d/{number}/" in row for row in rows)
