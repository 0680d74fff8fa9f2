"""Clothes, parts and positions stay with their owner; the short texts are model-labelled."""

import pytest

from losh.short_text.shorten import shorten

# long | short of mode `subject` | short of mode `subject_with_position`, where it differs
ANOTHERS_LOOKS = """
a red cap on a man in a grey coat | a red cap
a white helmet on the head of a rider wearing a black suit | a white helmet
a saddle on a horse with a white mane | a saddle
a label on a bottle with a red cap | a label
a parrot on a pirate in a red coat | a parrot
a baby on a nurse in a white coat | a baby
a child on the shoulders of a pirate in a red hat | a child
a boy on a man's back wearing a cap | a boy
a man with a dog in a red coat | a man
a man on a bike with a red basket | a man
a cap on a man without a shirt | a cap
a tie on a man who is wearing a suit | a tie | a tie on a man wearing a suit
a bag on the back of a man in red swings | a bag | a bag on the back of a man in red
the scarf the woman in a green dress is holding | the scarf
"""
ANOTHERS_POSITION = """
a lion on the right is playing with another on the left | a lion | a lion on the right
a woman in a grey coat talking to another woman who is in the middle | a woman in a grey coat
a dog chasing a ball on the left | a dog
a man looking at a car on the left | a man
a man walking with a woman on the left | a man
a goat biting the smaller on the left | a goat
a cat fighting another on the left and hissing | a cat
a box lying on a box on the left | a box
a man holding a cup that is on the left | a man
a cow in the back eating hay on the left | a cow | a cow in the back
a man standing on the left watching a dog on the right | a man | a man on the left
a cap on a policewoman on the left | a cap
the cyclist ahead of the bus on the left | the cyclist
a hat on a man on the left | a hat
watching the dog on the left, a man smiles | a man
"""
OWN = """
A man on a bench in a blue shirt | A man in a blue shirt
a girl on a trampoline in pink | a girl in pink
a firefighter on a ladder in a yellow coat | a firefighter in a yellow coat
a dog on a sofa wearing a sweater | a dog wearing a sweater
a woman on a stool with long hair | a woman with long hair
a man with a dog is wearing a hat | a man wearing a hat | a man with a dog wearing a hat
a cup on a table on the left | a cup | a cup on the left
a man on a horse on the left | a man | a man on the left
a man riding a camel on the left | a man | a man on the left
a girl jogging with a dog on the left | a girl | a girl on the left
a girl reading a letter on the right | a girl | a girl on the right
a boy kicking a football on the right | a boy | a boy on the right
a man sitting at a table on the left | a man | a man on the left
a man scratching his head on the left | a man | a man on the left
A goat facing to the left is standing on the grass on the right | A goat | A goat on the right
a zebra facing the back is running on the grass on the right | a zebra | a zebra on the right
a cat sleeping on an ottoman on the left | a cat | a cat on the left
a man eating ramen on the right | a man | a man on the right
a circle moving in circles at the top | a circle | a circle at the top
"""
WHOLE_PHRASES = """
an owl with two glowing eyes is turning its head | an owl with two glowing eyes
a woman in long sleeved pajamas is pouring tea | a woman in long sleeved pajamas
a girl in a long flowing dress is dancing | a girl in a long flowing dress
a dog with one torn ear sits | a dog with one torn ear
a man in black holding flowers | a man in black
a man on the left slowly eating soup | a man | a man on the left
A kite on the left and top is rising | A kite | A kite on the left and top
a bird at the right and bottom of the screen walks | a bird | a bird at the right and bottom
"""
RELATIONS = """
the cyclist ahead of the red bus | the cyclist
the man right ahead of the bus is running | the man
the house opposite the church | the house
the kid far away from the dog is playing | the kid
the cat atop the fridge | the cat
the man ahead is running | the man ahead
a man half out of the picture is running | a man half out of the picture
"""


@pytest.mark.parametrize(
    "line",
    [
        line
        for kind in (ANOTHERS_LOOKS, ANOTHERS_POSITION, OWN, WHOLE_PHRASES, RELATIONS)
        for line in kind.split("\n")
        if line
    ],
)
def test_the_subject_gets_only_what_is_its_own(line):
    sentence, *shorts = line.split(" | ")
    assert shorten([sentence], "subject")[0].text == shorts[0]
    assert shorten([sentence], "subject_with_position")[0].text == shorts[-1]
