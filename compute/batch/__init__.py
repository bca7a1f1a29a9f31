"""Batch inference: the rows of a file are answered in parts, with the same bytes on every machine.

Read `parts` (what travels), `task` (the interface) and one of the `tasks`. Then `calculating` joins
a task to its model, and `files` gives it its input and output. Tasks share `reading`, `columns` and
`writing` for tables, and `requests`, `embedding_requests` and `openai_files` for OpenAI's files.
A `record` in its `record_file` says how an output was made. `legacy` has its version 1.

Rows flow in `blocks`. Those of a table are `column_rows`, which `sequences` cuts and joins.
`sources` finds the files of an input, `shards` reads several as one, and `progress` follows that.

Other packages use `api`. Workers and validators need only `parts`, `sequences` and `calculating`.
"""
