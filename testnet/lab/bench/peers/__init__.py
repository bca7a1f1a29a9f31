"""The other programs: `flower` and `pfl` learn the `lesson`, `flower_masks` adds masked updates,
`byzfl_rules` combines updates, and `dlt_pump` and `connectorx_pump` read a table.

They run in environments of their own, where AIOS is not installed. So they import nothing of it.
"""
