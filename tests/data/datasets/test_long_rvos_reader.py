"""Long-RVOS, in which a frame without a mask file does not show the object."""

import errno

import pytest
from fixtures.dataset_fixtures import make_long_rvos, reader_of, video_named


def test_a_mask_that_cannot_be_looked_at_is_no_absent_object(tmp_path):
    reader = reader_of("long_rvos", make_long_rvos(tmp_path))
    video = video_named(reader, "valid000000")
    assert not reader.masks(video, 3)["1"].any() and reader.masks(video, 0)["1"].any()
    (mask := tmp_path / "valid/Annotations/valid000000/1/00000.png").unlink()
    mask.symlink_to(mask)  # no permission stops root
    with pytest.raises(OSError, check=lambda error: error.errno == errno.ELOOP):
        reader.masks(video, 0)
