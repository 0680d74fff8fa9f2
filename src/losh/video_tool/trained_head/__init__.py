"""`train.fallback`: a head that has learnt the user's objects, and losh_sam2 for all others (ours).

The head segments a kind of object, or those of it that the user's own words describe. The mask is
split into instances, and the rest of the sentence is computed: place, order, size and motion.

| file | job |
|---|---|
| untrained.py | the stage find_candidates: what losh_sam2 scores, and how sentences are read |
| words.py | a sentence's kind, the user's own words, and its geometry |
| targets.py | the head's training targets in each labelled frame |
| tiled.py | training clips, cut into tiles |
| validation.py, selection.py | after training: both models' scores, and which one answers |
| subjects.py, domain_shift.py | what the model file keeps of that |
| model.py | from a sentence to its candidates |
| scaling.py, detection.py | the scale at which a video is read, and the head's pass through it |
| instances.py, tracks.py | masks to objects, objects to tracks |
| choosing.py | tracks to a chooser's answer |
"""
