"""The one reader of tables in files, for the pump, for training and for predictions.

`reader` is the entrance, and `parts` (values unchanged) and `scanning` are those for tables that do
not fit into memory. Then follow a file:

- `opening` finds its bytes, with `formats` and `unpacking`.
- `loading` gets its cells: from `lines` of `csv_format` or `json_format` (with `json_shape`), from
  a `workbook` (after `workbook_trial`), from `parquet`, an `archive`, or a `dataset`. For SPSS,
  Stata and SAS, `readstat` runs `readstat_child`, and `variables` applies dates and `codebooks`.
- `layout`, `names` and `rows` find the table, and `columns` with `notations` its types. `serials`
  finds Excel's dates among numbers, and `merging` the values that a type makes one. `times`
  gives durations and periods their meaning.

Users give `options` and get `faults`. The way back is `writer` with `texts`. `options`, `names`,
`formats`, `dataset` and `s3` (files in S3) load without pyarrow.
"""
