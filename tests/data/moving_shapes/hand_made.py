"""A scene placed by hand, small enough to judge every expression by eye."""

import numpy as np

from losh.data.moving_shapes.scene import Appearance, Motion, Scene, Shape

FRAMES = (2, 3, 4)


def shape(
    instance: str, looks: str, motion: str, x: float, y: float, step: tuple[float, float] = (0, 0)
) -> Shape:
    """An object of radius 12 px whose centre is at (x, y) in frame 3 and moves `step` a frame."""
    look = Appearance(*looks.split(), "small", "plain")
    centres = np.array([x, y]) + (np.arange(6)[:, None] - 3) * np.array(step, float)
    return Shape(instance, look, Motion(motion), 12, 0, centres)


def three_stars() -> Scene:
    """Three red stars and two squares in six frames of 96 x 128, annotated in FRAMES.

    "0" on the left goes right, "1" in the middle circles, "2" on the right stands still; of the
    two blue squares, "3" lies still under "0", and "4" goes up under "2".
    """
    shapes = (
        shape("0", "red star", "right", 20, 30, (2, 0)),
        shape("1", "red star", "circling", 70, 30),
        shape("2", "red star", "still", 108, 30),
        shape("3", "blue square", "still", 22, 50),
        shape("4", "blue square", "up", 106, 50, (0, -1)),
    )
    return Scene(0, 96, 128, shapes, FRAMES, np.zeros((6, 2)))
