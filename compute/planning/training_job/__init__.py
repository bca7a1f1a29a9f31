"""From a table and `FitOptions` to the plan of a training job, alike on every machine.

`trials` has the whole way. It takes the rows from `examples`, and divides them with `held_back`.
"""

from compute.planning.training_job.trials import plan_training

__all__ = ["plan_training"]
