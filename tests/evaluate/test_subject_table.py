"""What the summary and the report say of each subject's choice of a model."""

from losh.core.runtime.files import write_json
from losh.report.scores import subject_table


def table_of(folder, test=None, **choices):
    both = {"labelled_frames": 9, "splits": {"test": test}}
    subjects = [
        both | {"name": name, "choice": {"held_out": True} | choice}
        for name, choice in choices.items()
    ]
    label = {"subjects": [], "clips": []}
    write_json(folder / "subjects.json", {"subjects": subjects, "label": label})
    return subject_table(folder)


def test_a_close_choice_is_named(tmp_path):
    tie = {"uses_head": True, "gain": 0.01, "paired_clips": 1, "unpaired_clips": 2}
    table = table_of(tmp_path, boat=tie, buoy=tie | {"gain": 0.4}, gull=tie | {"paired_clips": 8})
    assert "close for boat:" in table.notes[-1]


def test_both_scores_and_the_deciding_gain_are_shown_where_losh_sam2_answers(tmp_path):
    car = {"uses_head": False, "gain": -0.0312, "paired_clips": 1, "unpaired_clips": 2}
    table = table_of(tmp_path, {"untrained": 0.91, "trained": 0.91, "head": 0.64}, car=car)
    assert table.rows == [["car", "9", "0.91 / 0.64", "-0.031", "losh_sam2"]]
    assert "-0.02" in " ".join(table.notes) and "untrained" not in str(table).lower()


def test_a_file_of_an_earlier_release_is_shown_without_a_gain(tmp_path):
    scores = {"untrained": 0.5, "trained": 0.7}
    table = table_of(tmp_path, scores, boat={"pays": True}, buoy={"pays": False})
    assert [row[2] for row in table.rows] == ["0.50 / 0.70", "0.50 / -"]
    assert [row[-2:] for row in table.rows] == [["-", "head"], ["-", "losh_sam2"]]
