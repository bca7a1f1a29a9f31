"""The rows of a contributor: from its file, arrays or dataset, and its secret test rows.

Read in this order: `own_rows` (what it holds), `tables` and `task_rows` (from a table to rows),
`origin`, then the child processes `file_rows`, `dataset_reader` and `row_parser`, which answer in
`row_memory`. `slices` keeps the test rows.
"""
