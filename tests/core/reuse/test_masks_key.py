"""All code that holds a model counts for its masks, and the code that only scores them does not."""

from losh.core.reuse.code import prediction_code
from losh.core.reuse.run_record import AS_SHIPPED, edited_entries


def test_the_masks_depend_on_what_holds_the_model_and_not_on_the_scoring():
    code = prediction_code(["sgmg"])
    assert {"evaluate/evaluation.py", "evaluate/launching.py", "evaluate/request.py"} <= code
    assert not code & {"evaluate/mask_metrics.py", "evaluate/davis.py", "evaluate/overlays.py"}


def test_losh_score_knows_the_shipped_stages():
    """Else it marks every run. See `AS_SHIPPED` before you enter the digests that this prints."""
    assert {step: edited_entries(step) for step in AS_SHIPPED} == {step: {} for step in AS_SHIPPED}
