"""What depends on shapes alone is made once, in bounded memory."""

from itertools import product

import pytest
import torch

from losh.networks import constants
from losh.networks.backbones import windows

LIKE = torch.zeros(())


def test_the_oldest_results_go_when_their_bytes_pass_the_limit(monkeypatch):
    monkeypatch.setattr(constants, "MOST_BYTES", 2**21)
    ones = constants.kept_by_shape(lambda device, n, _: torch.ones(n, device=device))
    first, second = ones(LIKE, 2**18, "a"), ones(LIKE, 2**18, "b")
    assert ones(LIKE, 2**18, "a") is first
    ones(LIKE, 2**18, "c")
    assert ones(LIKE, 2**18, "b") is second and ones(LIKE, 2**18, "a") is not first


@pytest.mark.integration
def test_the_windows_of_all_of_referformers_random_sizes_stay():
    """Else a GPU would get new tables in nearly every step."""
    functions, sides = (windows.window_tokens, windows._bias_columns), range(288, 641, 32)
    for function in functions:
        function.kept.clear()
    for height, width, stride, shifted in product(sides, sides, (4, 8, 16, 32), (0, 1)):
        shape = 5, height // stride, width // stride, 8, 7, 7, 4 * shifted, *[3 * shifted] * 2
        windows.window_tokens(LIKE, shape), windows.bias_columns(LIKE, shape)
    sizes = [sum(size for _, size in function.kept.values()) for function in functions]
    assert len(windows.window_tokens.kept) > 1000 and sum(sizes) < 0.4e9 < constants.MOST_BYTES
    for function in functions:
        function.kept.clear()
