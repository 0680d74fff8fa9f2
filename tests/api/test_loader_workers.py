"""A dataset holds the tokenizer and not the network, so a loader's workers start with any."""

import gc
import pickle
import threading
import weakref
from multiprocessing.reduction import ForkingPickler

import numpy as np
import pytest
import torch
from fixtures.frozen_encoders import save_frozen_encoders
from fixtures.tiny_training import tiny_params
from torch import nn
from torch.utils.data import DataLoader

import losh
from losh.errors import UserError
from losh.networks.losh.own_encoders import OwnTextEncoder

SENTENCE = "the red star"


class Words(OwnTextEncoder):
    def tokenize(self, sentences):
        ids = torch.tensor([[*map(self.net.id_of, one.split())] for one in sentences])
        return ids, ids > 0

    def forward(self, ids, mask):
        raise AssertionError("a dataset never runs the network")


class Net(nn.Module):
    """Has more tensors than a worker can be sent, and attributes that pickle refuses."""

    def __init__(self):
        super().__init__()
        self.embedding, self.gru = nn.Embedding(50, 10_000), nn.GRU(4, 4)
        self.layers = nn.ModuleList(nn.BatchNorm2d(2) for _ in range(100))
        self.normed = nn.utils.parametrizations.weight_norm(nn.Linear(2, 2))
        self.vocabulary, self.lock = {"the": 1, "red": 2}, threading.Lock()
        self.register_buffer("unknown", torch.tensor(7))
        self.register_buffer("lengths", torch.arange(9.0))
        self.activation = lambda x: x.relu()

    def id_of(self, word):
        return self.vocabulary.get(word, 0) or int(self.unknown)


def with_own_encoder(net):
    network = losh.build_network(params := tiny_params())
    network.base.text_encoder = Words(net, [net.embedding])
    return losh.ClipMaker(params, network, split="test")


def clip_of(make_clip):
    frames, masks = np.zeros((4, 48, 64, 3), np.uint8), np.ones((4, 48, 64), bool)
    return make_clip(frames, SENTENCE, masks, short="a star")


def long_text(make_clip):
    return make_clip.collate([clip_of(make_clip)]).long


def as_in_a_worker(dataset, most_bytes=200_000):
    """Return a dataset as a loader sends it, which must need no shared memory."""

    def refuse(_):
        raise AssertionError("a tensor is sent through an open file")

    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(ForkingPickler._extra_reducers, torch.UntypedStorage, refuse)
        sent = ForkingPickler.dumps(dataset)
    assert len(sent) < most_bytes
    return pickle.loads(sent)


def test_both_datasets_let_go_of_the_network(tiny_data):
    network = losh.build_network(params := tiny_params(train__losses__consistency=0))
    expected, _ = network.text_encoder.tokenize([SENTENCE])
    make_clip = losh.ClipMaker(params, network, split="test")
    prepared = losh.TrainingClips(params, network, tiny_data, augment=False)
    weights = [*map(weakref.ref, network.parameters())]
    del network
    gc.collect()
    assert not [one for one in weights if one() is not None]
    assert torch.equal(long_text(as_in_a_worker(make_clip)).ids, expected)
    first, second = (x.collate([x[0]]).long.ids for x in (prepared, as_in_a_worker(prepared)))
    assert torch.equal(first, second)


@pytest.mark.parametrize(
    ("id_of", "expected"),
    [
        (None, [1, 2, 7]),
        (lambda net: lambda word: len(word) % net.embedding.num_embeddings, [3, 3, 4]),
        (lambda net: lambda word: int(net.lengths[len(word)]), [3, 3, 4]),
    ],
    ids=["vocabulary", "lambda", "weights"],
)
def test_an_own_tokenize_still_reads_its_network(id_of, expected):
    net = Net()
    if id_of:
        net.id_of = id_of(net)
    make_clip = with_own_encoder(net)
    for one in (make_clip, sent := as_in_a_worker(make_clip), as_in_a_worker(sent)):
        assert long_text(one).ids.tolist() == [expected]


def test_a_dataset_lets_go_of_an_own_networks_weights():
    make_clip, weight = with_own_encoder(net := Net()), weakref.ref(net.embedding.weight)
    del net
    gc.collect()
    assert weight() is None and long_text(make_clip).ids.tolist() == [[1, 2, 7]]


def test_what_tokenize_needs_and_cannot_be_sent_is_named_in_the_worker_only():
    net = Net()
    net.id_of = lambda word: 1 + net.lock.locked()
    make_clip = with_own_encoder(net)
    assert long_text(make_clip).ids.tolist() == [[1, 1, 1]]
    with pytest.raises(UserError, match=r"Net\.lock"):
        long_text(as_in_a_worker(make_clip))


@pytest.mark.integration
def test_siglips_sentences_are_sent_without_its_tower(tmp_path):
    name = save_frozen_encoders(tmp_path)["model__text_encoder"]
    network = losh.build_network(params := tiny_params(model__text_encoder=name))
    make_clip = losh.ClipMaker(params, network, split="test")
    expected = long_text(make_clip).words
    network.text_encoder.known["a star"] = cached = torch.ones(3, expected.shape[2]).half()
    sent = as_in_a_worker(make_clip)
    batch = sent.collate([clip_of(sent)])
    assert torch.equal(batch.long.words, expected)
    assert torch.equal(batch.short.words[0], cached[1:].float())


@pytest.mark.integration
def test_a_worker_starts_for_an_own_network():
    make_clip = with_own_encoder(Net())
    (batch,) = DataLoader([clip_of(make_clip)], num_workers=1, collate_fn=make_clip.collate)
    assert batch.long.ids.tolist() == [[1, 2, 7]]
