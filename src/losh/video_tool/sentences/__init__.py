"""The grammar of sentences that choose among objects by place, order, size and motion."""
