"""A question stays whole if its answer is the object; the short texts are model-labelled."""

import pytest

from losh.short_text.shorten import Short, shorten

MODES = ["subject", "subject_with_position"]
ASK_FOR_IT = """
What does the boy in green lift?
What has the boy thrown?
What else does the boy hold?
What is the pony next to in the field?
What is the dog sniffing on the grass?
What is the dog trying to catch?
What was the dog given?
What is the dog that wears a collar guarding?
What is the girl painting blue?
Who is the woman greeting in the park?
Who is the child away from ?
What bites the rope?
What rolls on the floor?
What helps children swim?
Which is the dog sniffing?
Which one does the boy lift?
Which of these is the boy lifting?
Whose hand is the girl holding?
With what does the boy hit the ball?
On what is the cat sitting?
In the kitchen, what does the boy lift?
Can you tell me what the boy lifts?
The child is running around what?
The boy gives what to the dog?
The man is talking to whom in the park?
The man gives the girl which toy?
A dog runs. Who does it chase?
""".strip().splitlines()
NAME_IT = """
Where does the pony stand? | the pony
Where does the box stand? | the box
Where does the microphone stand fall? | the microphone stand
Which pony is running? | pony
Which ball does the boy lift? | ball
Which of these dogs jumps? | these dogs
What animals are running? | animals
Which parked car is red? | parked car
Which one is the red car? | the red car
What is the man doing? | the man
What colour is the car? | the car
What is the animal that the man is holding? | the animal
Who is the girl in red who is eating? | the girl in red
Who is the man standing by the door? | the man
What about the dog? | the dog
The dog looks at what the man holds | the dog
The bench on which people sit | the bench
The man who never wears a hat | the man
""".strip().splitlines()


def as_typed(sentence):
    return [sentence, sentence.lower().rstrip("? ")]


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("question", ASK_FOR_IT)
def test_a_question_for_the_object_stays_whole(question, mode):
    assert shorten(as_typed(question), mode) == [Short(one, "whole") for one in as_typed(question)]


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("line", NAME_IT)
def test_a_sentence_that_names_the_object_is_shortened(line, mode):
    sentence, subject = line.split(" | ")
    assert [short.text.lower() for short in shorten(as_typed(sentence), mode)] == [subject] * 2
