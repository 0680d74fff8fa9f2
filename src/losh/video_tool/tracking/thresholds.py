"""The main thresholds that decide which masks show one object, and the reason for each (ours).

Association joins the detections of key frames into tracklets. Propagation takes a mask through
the frames between them. Repair corrects the track where it disagrees with its tracklet.

A similarity is the Bhattacharyya coefficient of two colour histograms, 0 to 1. It only supports a
match: of two views of one object, more than half fall below 0.92, and a quarter below 0.75.
"""

# Association

CERTAIN_MATCH_IOU = 0.5
"""IoU of a detection and a flow-warped mask that needs no second opinion: no other can reach it."""
MIN_MATCH_IOU = 0.25
"""The least IoU that associates them. It is low, because key frames lie up to 15 frames apart."""
MATCH_SIMILARITY = 0.75
"""What a detection needs if flow does not lead to it. Three true pairs in four have it."""
REID_SIMILARITY = 0.92
"""Similarity that re-identifies a lost tracklet. It is strict, because nothing else supports it."""
MAX_AGE = 3
"""Key frames without a detection after which a tracklet is lost: flow has drifted too far."""
MAX_DISTANCE = 2.5
"""How far an occluded object may move until then, in multiples of its size: a few steps."""
STATIC_IOU = 0.8
"""IoU from which a thing at rest is the one that stood there before, however long ago."""
MIN_WARPED_SHARE = 0.2
"""Share of its warped mask below which an object has left: what remains is the noise of flow."""
PART_SHARE = 0.7
"""Share of a mask within others from which it is a part of them. Rough outlines miss the rest."""
MIN_SUPPORT = 0.7
"""A part or a merger is dropped only below this share of the whole's detections, counted by their
confidence. A child on an arm is detected as surely as the adult, and stays."""

# Propagation

SAME_OBJECT_IOU = 0.5
"""IoU from which two tracks are on one object: they share more than they differ."""
REAPPEAR_SIMILARITY = 0.8
"""Similarity below which what appears after an absence is a distractor. It is lenient, because an
object that comes out from behind another shows only a part of itself."""
CROSS_SHOT_SIMILARITY = 0.9
"""Similarity that re-identifies an object after a cut. It is stricter: its place says nothing."""
DISTRACTOR_SHARE = 0.6
"""Share of a mask on distractors from which it is theirs: most of it, with room for a touch."""

# Repair

DISJOINT_IOU = 0.1
"""IoU below which a track is not on its tracklet's detection. A poor outline stays above it."""
CONVERGED_IOU = 0.7
"""IoU above which two tracks have met. Two passes over one object rarely differ by more."""

# Support of a plural's tracks

SURE_DETECTION = 0.9
"""Score from which a detection counts as of its class, whatever else is seen there. DETR gives most
people 0.97 or more, also small ones, and a signboard up to 0.82."""
MIN_VISIBLE_SHARE = 0.5
"""Share of its smallest detection below which an object is too far or too hidden to be detected."""
