"""The words and phrases of generated sentences. Alternatives are separated by commas."""


def _list(text: str) -> list[str]:
    return [" ".join(part.split()) for part in text.split(",")]


MEN = _list("man, man, man, boy, guy, gentleman")
WOMEN = _list("woman, woman, woman, girl, lady")
SYNONYMS = {
    "person": _list("person, person, person, person, child, kid, player, adult, human"),
    "dog": _list("dog, dog, dog, puppy"),
    "cat": _list("cat, cat, kitten"),
    "bicycle": _list("bicycle, bike"),
    "motorcycle": _list("motorcycle, motorbike"),
    "airplane": _list("airplane, plane"),
    "car": _list("car, car, car, vehicle"),
    "couch": _list("couch, sofa"),
    "dining table": _list("table"),
    "cell phone": _list("phone, cell phone"),
    "sports ball": _list("ball"),
    "potted plant": _list("plant, potted plant"),
    "handbag": _list("handbag, bag"),
}
PLURALS = {"person": "people", "child": "children", "knife": "knives", "mouse": "mice"}
PLURALS |= {"goose": "geese", "wolf": "wolves", "shelf": "shelves", "scarf": "scarves"}
UNCHANGED = ("sheep", "fish", "deer", "skis", "scissors", "broccoli")
OTHER_NOUNS = _list(
    """pig, goat, duck, chicken, goose, deer, wolf, fish, shark, dolphin, frog, owl, parrot, pigeon,
    penguin, donkey, llama, kangaroo, leopard, crab, bee, butterfly, spider, seal, otter, rat, calf,
    lamb, pony, gorilla, tractor, scooter, van, taxi, tram, helicopter, drone, canoe, kayak, sled,
    stroller, wheelchair, cart, trailer, robot, balloon, flag, guitar, drum, violin, piano, camera,
    lamp, candle, pillow, blanket, towel, box, basket, bucket, barrel, rope, ladder, hammer, shovel,
    broom, toy, doll, statue, sign, door, window, tree, flower, rock, tent, plate, jar, pan, egg,
    tomato, lemon, cookie, parachute, sword, stick, wheel, dancer, skier, rider, worker, soldier"""
)
"""Nouns outside the class detector's classes."""
PARTS = {
    (0.1, 0.15, 0.9, 0.55): _list(
        "shirt, t-shirt, jacket, coat, hoodie, vest, top, blouse, jersey"
    ),
    (0.05, 0.15, 0.95, 0.85): _list("dress, suit, uniform, apron, robe"),
    (0.15, 0.5, 0.85, 0.95): _list("pants, jeans, trousers, shorts, skirt, legs"),
    (0.3, 0.0, 0.7, 0.16): _list("hat, cap, helmet, head, face, hair, glasses"),
    (0.2, 0.9, 0.6, 1.0): _list("shoe, boot, foot"),
    (0.0, 0.35, 0.35, 0.6): _list("hand, arm, glove, purse, watch"),
}
"""Where a part lies in a person's box -> its names."""
OWNED = _list(
    """{owner}'s {part}, {owner}'s {part}, {owner}'s {part}, the {part} of {owner},
    the {part} worn by {owner}, the {part} that {owner} is wearing, the {part} on {owner},
    the {part} {owner} wears, the {part} belonging to {owner}"""
)
GARMENTS = _list("shirt, t-shirt, jacket, coat, top, dress, clothes, hoodie, jersey, suit")
NUMBERS = _list("one, two, three, four, five, six, seven, eight, nine")
ORDINALS = [_list(x) for x in ("first, 1st", "second, 2nd", "third, 3rd", "fourth, 4th", "fifth")]

# "<" stands before the noun, the rest after it.
PLACES = {
    "left": _list(
        """<left, <leftmost, <left most, on the left, on the left, to the left, at the left,
        on the left side, on the far left, furthest to the left, on the left of the picture"""
    ),
    "top": _list("<top, <upper, <topmost, <highest, at the top, on top, above"),
    "bottom": _list("<bottom, <lower, <lowest, at the bottom, on the bottom, below"),
    "middle": _list("<middle, <center, <central, in the middle, in the middle, in the center"),
    "near": _list(
        """<front, <closest, <nearest, <nearer, in front, in the front, in the foreground,
        closest to the camera, nearest to us"""
    ),
    "far": _list(
        """<farthest, <distant, <rear, in the back, at the back, in the background, far away,
        in the distance, furthest from the camera"""
    ),
    "big": _list("<big, <bigger, <biggest, <large, <larger, <largest"),
    "small": _list("<small, <smaller, <smallest, <little, <tiny"),
}
PLACES["right"] = [text.replace("left", "right") for text in PLACES["left"]]
COUNTED = _list(
    """{nth} {noun} from the {side}, {nth} {noun} from the {side}, {nth} {noun} from {side},
    {noun} {nth} from the {side}, {noun} that is {nth} from the {side}, {nth} {noun} on the {side},
    {nth} {noun} counting from the {side}, {nth} from the {side} {noun}, {nth} {side}most {noun},
    {nth} {noun} from the {side} side, {noun} number {number} from the {side}"""
)
VERBS = _list(
    """moving, moving, going, walking, walking, running, running, driving, riding, flying, swimming,
    rolling, jumping, heading, sailing, crawling, travelling, skating, climbing, sliding"""
)
FINITE = _list("moves, goes, walks, runs, drives, flies, swims, jumps, sails, crawls, moved, ran")
MOTIONS = {
    "left": _list(
        """{verb} left, {verb} to the left, {verb} to the left, {verb} towards the left,
        {verb} leftwards, {verb} from right to left, {verb} from right to left,
        {verb} from the right to the left, {verb} slowly to the left side, {verb} from the right"""
    ),
    "up": _list("{verb} up, {verb} upwards, rising, {verb} from bottom to top"),
    "down": _list("{verb} down, {verb} downwards, falling, {verb} from top to bottom"),
    "towards": _list(
        """{verb} towards the camera, {verb} towards us, approaching, coming closer, {verb} forward,
        {verb} from far to near"""
    ),
    "away": _list("{verb} away, {verb} away from the camera, leaving, {verb} into the distance"),
    "active": _list(
        """{verb}, {verb}, {verb} around, {verb} fast, playing, dancing, in motion, <{verb},
        <moving, that moves"""
    ),
    "still": _list(
        """<parked, <stationary, <motionless, <standing, <sitting, parked, standing, standing still,
        sitting, lying, sleeping, resting, waiting, staying, not moving, that does not move,
        that stays still, that stands, that lies, that sits, that stops, stopped"""
    ),
}
MOTIONS["right"] = [
    text.replace("left", "@").replace("right", "left").replace("@", "right")
    for text in MOTIONS["left"]
]
ACTIONS = _list(
    """eating, drinking from a cup, reading a book, talking on the phone, cooking, cutting a cake,
    playing the guitar, playing tennis, throwing a frisbee, hitting a ball, carrying a box,
    pushing a cart, opening a door, washing dishes, taking a photo, writing, laughing, pointing,
    kneeling, leaning on a wall, lifting weights, doing yoga, surfing, painting a fence, digging,
    sitting at a desk, standing at the counter, lying on a sofa, walking a dog, crossing the street,
    running on the beach, jumping into the water, climbing a tree, getting out of a car, bowing"""
)
"""What one frame shows of a person."""
DENIALS = _list("not, not, that is not, who is not, which is not, that isn't, who isn't")
ALL = _list(
    """the, the, the, all, all the, all the, all of the, , the {number}, {number}, all {number},
    these, those, the group of, a group of, some, several"""
)
BOTH = _list("both, both, both of the, both the, the pair of, a pair of, a couple of")
EVERY = _list("every, each, every single, any")
EVERYONE = _list("everyone, everybody, every person, all persons, the crowd")
EXCEPT = _list("except, except, except for, but, but not, other than, apart from, excluding")
AND = _list("and, and, and, and, and, and also, as well as, plus, together with, along with")
NEAR = _list("with, with, next to, beside, near, by, close to, holding, closest to, touching")
TAILS = _list(
    """in the picture, in the video, in this scene, on the grass, on the road, in the water,
    in the room, on the ground, outside, in the street, in the field, in the sky, on the floor,
    near the wall, in the forest, looking around, at night, on a sunny day"""
)


def plural(noun: str) -> str:
    """Return the plural of a noun."""
    if noun in PLURALS or noun.endswith(UNCHANGED):
        return PLURALS.get(noun, noun)
    if noun.endswith("man") and noun != "human":
        return f"{noun[:-3]}men"
    if noun.endswith("y") and noun[-2] not in "aeou":
        return f"{noun[:-1]}ies"
    return f"{noun}es" if noun.endswith(("s", "x", "ch", "sh")) else f"{noun}s"
