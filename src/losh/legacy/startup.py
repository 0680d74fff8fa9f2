"""What the stages' scripts of earlier projects call first."""

from losh.core.runtime.startup import prepare_process

stop_quietly = prepare_process
