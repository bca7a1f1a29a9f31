"""From a sample of rows and a few wishes, or from a task file, to a complete learning task.

Read in this order: `wishes` (what a user can say), `tables` (reads the rows), `split` (holds test
rows back), `protection` and `defaults` (what is chosen otherwise), `public_start` and `trials`
(what a guarantee takes from public rows), `plan` (puts it together), `tasktext` (writes task
files), `taskfile` (reads them). `comparison`, `overlap` and `persons` check the sites' tables.
"""
