"""Tell a model that masks nothing from one that masks wrong objects, which scores alike."""

from collections.abc import Sequence

from losh.evaluate.setup import ExpressionRow


def note_empty_masks(rows: Sequence[ExpressionRow], whose: str) -> None:
    """Print the share of empty masks, if it is above a half; see `ExpressionRow.empty`.

    Args:
        whose: follows "the masks", such as "of mevis".
    """
    empty, total = sum(row.empty[0] for row in rows), sum(row.empty[1] for row in rows)
    if 2 * empty > total:
        print(f"note: {100 * empty // total} % of the masks {whose} are empty ({empty} of {total})")
