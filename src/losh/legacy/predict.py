"""Names that `losh.predict.model` had in earlier releases."""

from losh.masking.segmenters.factory import Options
from losh.predict.model import Model

PROTOCOL = Options.protocol
ZeroShotModel = Model
