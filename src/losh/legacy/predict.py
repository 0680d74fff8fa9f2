"""Names that `losh.predict.model` had in earlier releases."""

from losh.predict.model import Model
from losh.segmenters.factory import Options

PROTOCOL = Options.protocol
ZeroShotModel = Model
