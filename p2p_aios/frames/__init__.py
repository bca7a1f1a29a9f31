"""What stands behind `p2p_aios.jobs`: it turns the tables of a program into jobs on files.

1. `wishes`: the options of all tasks. `access` finds the node and the key, also for studies.
2. `tables`: reads each kind of table in blocks, and makes a result of the same kind.
3. `columns` chooses what a model reads, and `chats` turns that into requests.
4. `copies`: writes this to a file, and knows the same rows again, also in another order.
5. `folders`: where the files of a job lie, and for how long.
6. `ordering`: one call, with its quote and its messages. `batches` and `trainings` run in it.

`job_keywords`, `study_keywords` and `table_types` describe the arguments of `p2p_aios.jobs` and
`p2p_aios.study` to editors, type checkers and the manual.
"""
