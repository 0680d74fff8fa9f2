"""The text encoder: a Hugging Face encoder and its tokenizer, shared by both expressions.

B sentences, S tokens of the longest, D channels.
"""

import hashlib
import json
import re
from base64 import b64decode, b64encode
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import batched
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

import torch
from torch import Tensor, nn
from torch.nn.utils.rnn import pad_sequence

from losh.core.runtime.files import exists
from losh.errors import UserError, first_line
from losh.networks.losh.structures import TextFeats
from losh.networks.pretrained.weights import Weights, find_weights
from losh.networks.products import with_fast_products

# transformers takes seconds to import, and a training on cached features never needs it.
if TYPE_CHECKING:
    from transformers import PretrainedConfig, PreTrainedModel, PreTrainedTokenizerBase

EMBEDDED = Path(__file__).parent / "embedded_text_encoder"
"""Our small RoBERTa for MovingShapes, trained by scripts/weights/train_text_encoder.py."""
BERT_LIKE = ("roberta", "xlm-roberta", "bert")
_TOKENIZER_FILES = (
    "tokenizer.json",
    "tokenizer_config.json",
    "special_tokens_map.json",
    "added_tokens.json",
)
"""Those of any tokenizer; its class names further ones."""
_T5 = ("t5", "mt5", "umt5")
"""Types of models whose encoder is taken without their decoder."""
_OTHERS = (
    "Use one like roberta-base, CLIP or T5, or wrap yours in an OwnTextEncoder "
    "(docs/design.md#add-a-base-pipeline)"
)


@dataclass(frozen=True)
class SentenceFeatures:
    """Features of one sentence."""

    words: Tensor
    """[S, D]."""
    sentence: Tensor | None
    """[D] where the encoder pools, else None."""


@dataclass(frozen=True)
class Tokenizer:
    """A Hugging Face tokenizer, with the length and the padding of its encoder."""

    encode: "PreTrainedTokenizerBase"
    longest: int
    pad_id: int

    def __call__(self, sentences: Sequence[str]) -> tuple[Tensor, Tensor]:
        """See `TextEncoder.tokenize`."""
        encoded = self.encode(list(sentences), truncation=True, max_length=self.longest)
        # Not the tokenizer's own padding, which may be on the left, or have no token.
        rows = [torch.as_tensor(ids, dtype=torch.long) for ids in encoded["input_ids"]]
        ids = pad_sequence(rows, batch_first=True, padding_value=self.pad_id)
        return ids, pad_sequence([torch.ones_like(row) for row in rows], batch_first=True)


class TextEncoder(nn.Module):
    """Compute features of a sentence's words, and with `pooled` of the sentence as a whole.

    A frozen encoder (the default) gets no gradient and stays in eval mode: without dropout its
    features can be computed once and cached (ours; the released code keeps the dropout of its
    frozen encoder on).

    Attributes:
        model: the Hugging Face model; its parameters keep their published names.
        width: D, channels of a word's features.
        pooled: whether it also returns the sentence vector of BERT-like models: the first token's
            features through one more layer, the pooler. Without a pooler, as in DistilBERT, it is
            the mean of the words (ours).
        origin: digest of the pretrained weights and the vocabulary, as they were loaded.
        tokenizer_files: name -> content in Base64, for the model file. They are the source's own
            bytes: what a tokenizer saves depends on its last call and on the library's version.
    """

    origin: str | None = None
    tokenizer_files: dict[str, str] | None = None

    def __init__(
        self, source: "str | PretrainedConfig | dict[str, Any]", pooled: bool = False
    ) -> None:
        """Load an encoder, or make one with random weights and no tokenizer of a configuration.

        Many encoders on the hub come without a trained pooler: it is then initialised with the same
        random weights every time.

        Args:
            source: `embedded`, a folder, or a name on the Hugging Face hub such as `roberta-base`;
                or a configuration, as it is or as JSON values.

        Raises:
            UserError: it cannot be loaded or is not an encoder.
        """
        from transformers import AutoConfig

        super().__init__()
        self.tokenizer: PreTrainedTokenizerBase | None = None
        if isinstance(source, str):
            model, tokenizer = load_encoder(source, pooled), self.use_tokenizer(source)
            self.origin = _digest(model, tokenizer)
            if len(tokenizer) > model.config.vocab_size:
                raise UserError(
                    f"model.text_encoder: the tokenizer of {source} has {len(tokenizer)} "
                    f"tokens, but the encoder has only {model.config.vocab_size}",
                    "Use the tokenizer that belongs to the encoder",
                )
        else:
            config = AutoConfig.for_model(**source) if isinstance(source, dict) else source
            model = with_pooler(pooled, _model_class(config).from_config, config)
        self.model = with_fast_products(model)
        self.pooled = pooled
        self.width: int = model.config.hidden_size
        self.frozen = True

    @property
    def frozen(self) -> bool:
        """Return True if training leaves the encoder unchanged; setting it sets `requires_grad`."""
        return self._frozen

    @frozen.setter
    def frozen(self, frozen: bool) -> None:
        self._frozen = frozen
        self.requires_grad_(not frozen)
        self.train(self.training)

    def train(self, mode: bool = True) -> TextEncoder:
        """Set the mode; a frozen encoder stays in eval mode."""
        return super().train(mode and not self.frozen)

    def use_tokenizer(self, name_or_path: str) -> "PreTrainedTokenizerBase":
        """Take and return the tokenizer that `load_tokenizer` loads, and keep its files."""
        self.tokenizer = load_tokenizer(name_or_path)
        folder = _files(name_or_path).folder
        self.tokenizer_files = {
            name: b64encode((folder / name).read_bytes()).decode()
            for name in (*_TOKENIZER_FILES, *self.tokenizer.vocab_files_names.values())
            if exists(folder / name)
        }
        return self.tokenizer

    def restore_tokenizer(self, files: dict[str, str]) -> None:
        """Take the tokenizer of stored `tokenizer_files`; a UserError if they are damaged."""
        from transformers import AutoConfig, AutoTokenizer

        config = self.model.config
        if config.model_type == "clip_text_model":  # only the whole model names a tokenizer
            config = AutoConfig.for_model("clip")
        with TemporaryDirectory() as folder:
            try:
                for name, content in files.items():
                    if not re.fullmatch(r"\w[\w.-]*", name):  # a model file may be a stranger's
                        raise ValueError(name)
                    Path(folder, name).write_bytes(b64decode(content))
                self.tokenizer = Weights(folder, None, "").load(
                    AutoTokenizer, config=config, trust_remote_code=False
                )
            except (UserError, ValueError, TypeError, AttributeError) as error:
                raise UserError("its tokenizer is damaged") from error
        self.tokenizer_files = files

    def tokenize(self, sentences: Sequence[str]) -> tuple[Tensor, Tensor]:
        """Tokenize sentences, padded to the longest -> ids and mask (0 = padding), int64 [B, S].

        Both are on the CPU. Sentences are cut to the encoder's length (512 tokens for RoBERTa).
        """
        return self.as_tokenizer()(sentences)

    def as_tokenizer(self) -> Tokenizer:
        """Return all that `tokenize` needs, without the network."""
        if self.tokenizer is None:
            raise ValueError("this text encoder was made without a tokenizer")
        config = self.model.config
        # RoBERTa's kind counts positions from its padding id + 1, and marks that row of its table.
        table = getattr(getattr(self.model, "embeddings", None), "position_embeddings", None)
        unused = getattr(table, "padding_idx", None)
        positions = getattr(config, "max_position_embeddings", 512)  # T5's are relative
        positions -= 0 if unused is None else unused + 1
        longest = min(self.tokenizer.model_max_length, positions)
        return Tokenizer(self.tokenizer, longest, config.pad_token_id or 0)

    def reads_padding(self, sentence: str, device: torch.device | str = "cpu") -> bool:
        """Return True if a sentence's first words get other features in a batch with all of it."""
        words = sentence.split()
        texts = [" ".join(words[: min(3, (len(words) + 1) // 2)]), sentence]
        alone, padded = (self.features(batch, device)[0].words for batch in (texts[:1], texts))
        limit = 1e-3 if torch.device(device).type == "cpu" else 1e-2  # a GPU may round to TF32
        return alone.shape != padded.shape or bool((alone - padded).norm() > limit * alone.norm())

    def require_masked_padding(self) -> None:
        """Refuse, by a UserError, an encoder whose features of a sentence depend on its batch."""
        try:
            is_read = self.reads_padding("a red circle that is moving to the left of a green star")
        except (AttributeError, TypeError, ValueError) as error:
            what = f"model.text_encoder cannot encode a sentence ({first_line(error)})"
            raise UserError(what, _OTHERS) from None
        if is_read:
            raise UserError(
                "model.text_encoder reads padding, so a sentence's features depend on its batch",
                _OTHERS,
            )

    def cuts(self, sentence: str) -> bool:
        """Return True if the encoder reads only the beginning of the sentence."""
        assert self.tokenizer is not None
        return len(self.tokenizer(sentence)["input_ids"]) > self.tokenize([sentence])[0].shape[1]

    def forward(self, ids: Tensor, mask: Tensor) -> TextFeats:
        """Compute features of tokens: ids and mask int64 [B, S], 0 = padding; see `TextFeats`."""
        given = mask
        if self.training and self.model.config.model_type in BERT_LIKE:
            given = attention_bias(mask == 0, self.model.dtype)  # else it waits to look for padding
        out = self.model(input_ids=ids, attention_mask=given)
        words, pad = out.last_hidden_state, mask == 0
        if not self.pooled:
            return TextFeats(words, pad)
        if (sentence := getattr(out, "pooler_output", None)) is None:
            sentence = words.masked_fill(pad[..., None], 0).sum(1) / mask.sum(1, keepdim=True)
        return TextFeats(words, pad, sentence)

    # not inference_mode: its tensors cannot be saved for a backward pass
    @torch.no_grad()
    def features(
        self, sentences: Sequence[str], device: torch.device | str = "cpu", batch_size: int = 64
    ) -> list[SentenceFeatures]:
        """Compute the features of each sentence in eval mode; the encoder is moved to `device`.

        Returns:
            float32 on the CPU for each sentence, in order, without padding.
        """
        mode = self.training
        self.eval().to(device)
        features: list[SentenceFeatures] = []
        for some in batched(sentences, batch_size, strict=False):
            ids, mask = self.tokenize([*some])
            batch = self(ids.to(device), mask.to(device))
            pooled = None if batch.sentence is None else batch.sentence.float().cpu()
            words, pad = batch.words.float().cpu(), batch.pad.bool().cpu()
            for i in range(len(words)):
                # Copies: views would keep the whole padded batch in memory.
                sentence = None if pooled is None else pooled[i].clone()
                features.append(SentenceFeatures(words[i, ~pad[i]], sentence))
        self.train(mode)
        return features


def attention_bias(pad: Tensor, dtype: torch.dtype) -> Tensor:
    """Turn padding [B, S] into what the layers of a `BERT_LIKE` add to scores, [B, 1, 1, S]."""
    return torch.zeros_like(pad, dtype=dtype).masked_fill(pad, -torch.inf)[:, None, None]


def pad_features(features: Sequence[SentenceFeatures]) -> TextFeats:
    """Put sentences' features into one batch, words padded with zeros to the longest."""
    lengths = torch.tensor([len(f.words) for f in features], device=features[0].words.device)
    words = pad_sequence([f.words for f in features], batch_first=True)  # [B, S, D]
    pad = torch.arange(words.shape[1], device=words.device)[None] >= lengths[:, None]
    pooled = [f.sentence for f in features if f.sentence is not None]
    return TextFeats(words, pad, torch.stack(pooled) if pooled else None)


def load_encoder(name_or_path: str, pooled: bool = False) -> "PreTrainedModel":
    """Load the encoder in float32.

    Args:
        pooled: with its pooler, initialised where the files have no weights of it.

    Raises:
        UserError: it cannot be loaded, is not an encoder, or lacks weights.
    """
    config, files = encoder_config(name_or_path), _files(name_or_path, with_network=True)
    return with_pooler(
        pooled, files.network, _model_class(config), optional="pooler", config=config
    )


def _model_class(config: "PretrainedConfig") -> Any:
    from transformers import AutoModel, AutoModelForTextEncoding

    return AutoModelForTextEncoding if config.model_type in _T5 else AutoModel


def encoder_config(name_or_path: str) -> "PretrainedConfig":
    """Load the encoder's configuration; of a whole CLIP, its text tower's.

    Raises:
        UserError: it cannot be loaded, or is not an encoder's.
    """
    from transformers import AutoConfig

    config = _files(name_or_path).load(AutoConfig)
    if config.model_type == "clip":
        return config.text_config
    has_decoder = config.is_encoder_decoder and config.model_type not in _T5
    if has_decoder or not hasattr(config, "hidden_size"):
        raise UserError(
            f"model.text_encoder: {name_or_path} is not a plain text encoder",
            _OTHERS,
        )
    return config


def load_tokenizer(name_or_path: str) -> "PreTrainedTokenizerBase":
    """Load the encoder's tokenizer.

    Raises:
        UserError: it cannot be loaded.
    """
    from transformers import AutoTokenizer

    return _files(name_or_path).load(AutoTokenizer)


def with_pooler(pooled: bool, make: Any, *args: Any, **options: Any) -> Any:
    """Make a model with or without the sentence pooler of BERT; others do not take the option."""
    try:
        return make(*args, **options, add_pooling_layer=pooled)
    except TypeError:
        return make(*args, **options)


def _digest(model: "PreTrainedModel", tokenizer: "PreTrainedTokenizerBase") -> str:
    """Return a SHA-256 that is the same for any copy of an encoder, in any file format."""
    digest = hashlib.sha256(json.dumps(tokenizer.get_vocab(), sort_keys=True).encode())
    for name, value in sorted(model.named_parameters()):
        if not name.startswith("pooler."):  # not always loaded, and often random
            digest.update(value.detach().contiguous().numpy().data)
    return digest.hexdigest()


def _files(name_or_path: str, with_network: bool = False) -> Weights:
    """Find the files in our package, a folder, the hub's cache, or else on the hub."""
    name = str(EMBEDDED) if name_or_path == "embedded" else name_or_path
    return find_weights(name, "model.text_encoder", with_network=with_network, with_digest=False)
