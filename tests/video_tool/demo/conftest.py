"""A clip for the page."""

from pathlib import Path

import pytest
from video_tool.predict.made_clips import picture, write_clip


@pytest.fixture(scope="session")
def clip(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A clip of six frames, 25 a second, 80 x 64 pixels, with sound."""
    path = tmp_path_factory.mktemp("clip") / "six.mp4"
    return write_clip(path, [picture(64, 80, t) for t in range(6)], sound="aac")
