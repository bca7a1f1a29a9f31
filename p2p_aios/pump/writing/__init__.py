"""Writes datasets into databases and files.

Read in this order: `target` (what all databases share), `renaming`, `loading` with `values` and
`capacity`, `constraints`, `marks`. Then a dialect: `sqlite`, `mysql` with `mysql_references`, or
`postgres` with `postgres_session`, `postgres_schema`, `postgres_tables` and `sequences`. `files`
needs no SQL.
"""
