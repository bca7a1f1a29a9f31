"""Reads tables of databases, and files.

Read in this order: `sql` (what all databases share), `casting`, `lookout`, `schema`,
`column_links`. Then a dialect: `sqlite`, `mysql` with `mysql_catalog`, or `postgres` with
`postgres_catalog` and `postgres_schema`. `files` needs no SQL.
"""
