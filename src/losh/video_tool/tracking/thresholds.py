"""The main thresholds that decide which masks show one object, and the reason for each (ours).

Association joins the detections of key frames into tracklets. Propagation carries a mask through
the frames between them. Repair corrects the track where it disagrees with its tracklet.

A likeness is the Bhattacharyya coefficient of two colour histograms, 0 to 1. It only supports a
match: of two views of one object, more than half fall below 0.92, and a quarter below 0.75.
"""

# Association

CERTAIN = 0.5
"""IoU of a detection and a flow-warped mask that needs no second opinion: no other can reach it."""
LINKED = 0.25
"""The least IoU that associates them. It is low, because key frames lie up to 15 frames apart."""
ALIKE = 0.75
"""Likeness that a detection needs if flow does not lead to it. Three true pairs in four have it."""
RECOGNISED = 0.92
"""Likeness that re-identifies a lost tracklet. It is strict, because nothing else supports it."""
MAX_AGE = 3
"""Key frames without a detection after which a tracklet is lost: flow has drifted too far."""
HIDDEN = 2.5
"""How far an occluded object may move until then, in multiples of its size: a few steps."""
IN_PLACE = 0.8
"""IoU from which a thing at rest is the one that stood there before, however long ago."""
LEFT = 0.2
"""Share of its warped mask below which an object has left: what remains is the noise of flow."""
PART = 0.7
"""Share of a mask within others from which it is a part of them. Rough outlines miss the rest."""
WEAKER = 0.7
"""A part or a merger is dropped only below this share of the whole's detections, counted by their
confidence. A child on an arm is detected as surely as the adult, and stays."""

# Propagation

SAME = 0.5
"""IoU from which two tracks are on one object: they share more than they differ."""
STRANGER = 0.8
"""Likeness below which what appears after an absence is a distractor. It is lenient, because an
object that comes out from behind another shows only a part of itself."""
SAME_LOOKS = 0.9
"""Likeness that re-identifies an object after a cut. It is stricter, as its place says nothing."""
ON_OTHERS = 0.6
"""Share of a mask on distractors from which it is theirs: most of it, with room for a touch."""

# Repair

APART = 0.1
"""IoU below which a track is not on its tracklet's detection. A poor outline stays above it."""
JOINED = 0.7
"""IoU above which two tracks have met. Two passes over one object rarely differ by more."""

# Support of a plural's tracks

SURE_DETECTION = 0.9
"""Score from which a detection counts as of its class, whatever else is seen there. DETR gives most
people 0.97 or more, also small ones, and a signboard up to 0.82."""
VISIBLE = 0.5
"""Share of its smallest detection below which an object is too far or too hidden to be detected."""
