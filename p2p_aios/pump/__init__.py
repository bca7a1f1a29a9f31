"""The data pump: copies tables from databases and files into datasets, and back (whitepaper §5.4).

Read in this order: `intake` (how a dataset is made), `order`, `addresses`, `source` with `reading`,
`ranges`, `copying` with `parts` and `journal`, `chunk_store` and `network_store`. On the way in are
also `redaction` with `hiding`, and `growth` with `late_rows`. The way out is `outlet` with
`writing`, and `transit` goes both ways. SQL is made safe by `sql_quoting` and `expressions`.
`inspection` and `packed` look at datasets. `chunk_reader` has `chunk_parser` read the chunks of
others in a sandbox, which `arrow_threads` prepares. `tables.dataset` has the manifest.
"""
