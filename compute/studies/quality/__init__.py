"""Checks of data quality that all exact studies of tables share.

`checking` runs them beside an algorithm's own steps. `differences` finds the sites with other units
or codes, from the `tallies` that each site keeps at home. `persons` finds repeated identifiers.
`intervals` allows for the rows of a named person in the scores of a training.
A finding ends the study, unless its request names it: see `accepting`.
"""
