"""Verbs written for both numbers, as in ReVOS; the short texts are model-labelled."""

import pytest

from losh.short_text.shorten import shorten

SENTENCES = """
Which duck(s) is/are swimming to the shore? | duck(s)
Which duck(s) was/were swimming? | duck(s)
Which duck(s) is(are) swimming? | duck(s)
Which dog(s) doesn't/don't move? | dog(s)
Which person(s) walk(s) to the door? | person(s)
Which bird(s) flies/fly away? | bird(s)
Which object(s) move(s)? | object(s)
Which aircraft taxi(s) on the runway? | aircraft
which tire swing(s) move(s) | tire swing(s)
the red cup(s) contain(s) water | the red cup(s)
the dog(s) with the tennis ball(s) run(s) | the dog(s) with the tennis ball(s)
Where is/are the duck(s)? | the duck(s)
What bite(s) the rope? | What bite(s) the rope?
""".strip().splitlines()


@pytest.mark.parametrize("line", SENTENCES)
def test_a_verb_of_either_number_ends_the_subject(line):
    sentence, subject = line.split(" | ")
    assert shorten([sentence], "subject")[0].text == subject
