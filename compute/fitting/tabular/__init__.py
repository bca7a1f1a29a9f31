"""The exact learners of `compute.studies.training`, in steps that can be saved.

`rows` has what `trees` and `linear` share. A checkpoint is a log of what each step has found. The
next part gives the log to a fresh learner, and so need not add up those rows again.
"""
