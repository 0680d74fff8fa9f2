"""The trimmed encoder of SAM 2 gives the features of transformers' own."""

import torch
from transformers import Sam2VideoModel

from losh.networks.pretrained.weights import find_weights
from losh.video_tool.pretrained.sam2 import load_sam2


def test_features_and_positions_stay(params):
    sam = load_sam2(params.model_copy(update={"sam2_side": 128}), torch.device("cpu"))
    usual = find_weights(params.sam2).network(Sam2VideoModel, config=sam.model.config)
    assert any(block.attn.query_stride for block in usual.vision_encoder.backbone.blocks)
    for count in (1, 2):
        pixels = torch.randn(count, 3, 128, 128)
        with torch.inference_mode():
            found, expected = (
                model.get_image_features(pixels, return_dict=True) for model in (sam.model, usual)
            )
        torch.testing.assert_close(found.fpn_hidden_states, expected.fpn_hidden_states)
        assert torch.equal(found.fpn_position_encoding[-1], expected.fpn_position_encoding[-1])
