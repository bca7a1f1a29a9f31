"""From tables and a few wishes, or from a task file, to a complete learning task.

Begin with `steps`. It has the whole way: `wishes` and `request`, `reading` and `split`, `checks`,
`plan` with `planner` and `defaults`, and `task`. `tasktext` writes a plan, and `taskfile` reads it.

Other packages use `api`. What loads numpy or the client stands beside it: `steps`, `taskfile`,
`split`, and for model families `planner` and `defaults`. `training_job` plans a training that
workers calculate.
"""
