"""What all the others stand on: parameters, files, devices and processes, videos and masks.

It imports no other folder, but reads the lists of names of bases, datasets and models.
"""
