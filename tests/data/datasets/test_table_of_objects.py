"""Refer-YouTube-VOS has two tables of one name; the other one is named as such."""

from fixtures.dataset_fixtures import make_refer_youtube_vos, one_line_error, reader_of, rewrite


def test_the_table_that_lists_objects_is_refused_with_the_right_download(tmp_path):
    videos = {"train000000": {"objects": {"1": {"expressions": ["a cat"], "frames": ["00000"]}}}}
    table = make_refer_youtube_vos(tmp_path) / "meta_expressions/train/meta_expressions.json"
    rewrite(table, lambda content: content.update(videos=videos))
    with one_line_error("objects", "meta_expressions.zip"):
        reader_of("refer_youtube_vos", tmp_path).videos()
