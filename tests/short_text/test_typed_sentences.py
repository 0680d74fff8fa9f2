"""Sentences as people type them into a prompt; the short texts are model-labelled."""

import pytest

from losh.short_text.shorten import Short, shorten

REQUESTS = """
Can you segment the white car turning left? | the white car
Could you please track the boy in the red cap? | the boy in the red cap
I want the man riding a horse | the man
Please segment the brown dog running on the grass. | the brown dog
Find the cat that jumps off the sofa | the cat
I'd like you to highlight the woman in red, please | the woman in red
I’m looking for a small dog chasing a ball | a small dog
Hi, would you mind masking the bus for me? | the bus
Show me where the cyclist is | the cyclist
Give me a mask of the yellow kite | the yellow kite
Let's find and track the zebra. It walks away. | the zebra
keep track of the ball throughout the video | the ball
Focus on the girl dancing | the girl
track red car turning | red car
segment person walking | person
Segment "the white car" | the white car
I need a mask for the person who enters | the person
If possible, track the skier | the skier
Track bottle on the table | bottle
Cut out the surfer. Thanks! | the surfer
"""
QUESTIONS = """
Where is the red square? | the red square
Where's the dog that barks? | the dog
What is the animal that jumps first? | the animal
Which dog is running faster? | dog
Which of the cats jumps? | the cats
Who is the man holding the cup? | the man
Is there a bird on the roof? | a bird
Do you see the boat sailing away? | the boat
Where did the rabbit go? | the rabbit
"""
OPENINGS = """
After sitting, the monkey climbs the tree | the monkey
after eating the banana the monkey climbs the tree | the monkey
In this video, the man is throwing a ball | the man
in this video the man is throwing a ball | the man
When the door opens, a black cat runs out | a black cat
Holding an umbrella, the woman crosses the road | the woman
At the start, two dogs are playing | two dogs
Suddenly, a deer appears | a deer
In the first frame, please find the truck | the truck
On the table is a blue cup | a blue cup
The video shows a horse galloping | a horse
"""
CONTRACTIONS = """
it's the dog that runs | the dog
the dog's running away | the dog
the man’s wearing a hat | the man wearing a hat
the man's running shoes | the man's running shoes
the dog's tail is wagging | the dog's tail
the dog's asleep | the dog
the cat won't move | the cat
the bird can't fly | the bird
the cows dont move | the cows
the kids who're playing | the kids
the car that'll turn | the car
the horses haven't moved | the horses
"""
NOUNS = """
a red can rolling on the floor | a red can
the watering can held by a woman | the watering can
the trash can falls over | the trash can
the dog can jump | the dog
track athlete running | track athlete
mask on the table | mask
show dog jumping | show dog
watch lying on the desk | watch
circle moving left | circle
the wrist watch on his arm | the wrist watch
a top naked man is pulling up | a top naked man
the left ski | the ski
the dogs tail on the left | the dogs tail
a boy in a white and blue swim ring floating | a boy in a white and blue swim ring
a polar bear walking | a polar bear
two flies on the wall | two flies
the tire swing is moving | the tire swing
a microphone stand on the stage | a microphone stand
a small drawing on the wall | a small drawing
the tennis balls slowly roll | the tennis balls
a few apple slices | a few apple slices
the dog toys | the dog toys
a glass bottle on the table | a glass bottle
the grass field behind the house | the grass field
a canvas bag on the chair | a canvas bag
a cactus plant by the window | a cactus plant
an octopus toy on the bed | an octopus toy
a darts board on the wall | a darts board
"""
PLAIN_VERBS = """
cows graze near the fence | cows
rabbit jump over another rabbit | rabbit
two men wrestle | two men
the square moves left | the square
a dog catches flies | a dog
birds fly | birds
a few monks pray in the yard | a few monks
elephants bathe in the river | elephants
white car turn left | white car
panda sit and eat | panda
man in white swing baseball | man in white
man in black shirt pour water into the glass | man in black shirt
the crane circles slowly | the crane
a crane circles | a crane
the bird circles | the bird
the dog barks | the dog
a man waves | a man
the boat sails | the boat
the flag flutters in the wind | the flag
the robot dances happily | the robot
"""
KINDS = (REQUESTS, QUESTIONS, OPENINGS, CONTRACTIONS, NOUNS, PLAIN_VERBS)
NO_SUBJECT = """
Who is holding the cup?
What's moving?
What is the man holding?
Which one is running?
he's running to the door
the one that jumps first
jumping over the fence
turn around and walk away
Can you segment it?
next to the man holding a cup
""".strip().splitlines()


@pytest.mark.parametrize("line", [line for kind in KINDS for line in kind.strip().splitlines()])
def test_the_subject_is_kept(line):
    sentence, subject = line.split(" | ")
    assert shorten([sentence], "subject")[0].text == subject


@pytest.mark.parametrize("mode", ["subject", "subject_with_position"])
@pytest.mark.parametrize("sentence", NO_SUBJECT)
def test_a_sentence_without_a_subject_stays_whole(sentence, mode):
    assert shorten([sentence], mode) == [Short(sentence, "whole")]
