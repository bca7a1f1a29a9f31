"""Shared by all commands: options, settings and output.

Read in this order: `plugins` (how groups are loaded), `session` with `keyring`.
Options are in `arguments`, `optiongroup`, `repeats`, `signing`, `clusters`, `model_options` and
`table_options`. Output is in `help`, `display`, `console`, `progress`, `files` and `streams`.
"""
