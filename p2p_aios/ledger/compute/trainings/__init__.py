"""Trainings that two workers calculate in parts (docs/concepts/training-jobs.md).

Read in this order: `records`, `orders` (begin and end), `seats` (who calculates), `waiting`
(until when), `declines`, `seals`, `verdicts`, `struck`. `rules` hands them to the chapter
`compute`. Clients use `queries` and `progress`.
`lineage` links a training to its datasets and its model.
"""
