"""`aios testnet qa`: real nodes on hosts of their own, under load and faults, and a report.

A *scenario* (`catalogue`) consists of *trials*. `isolation` runs each trial in new namespaces, and
`__main__` is the first process there. It gives the trial a `testbed`, whose `topology` has the
hosts. The trials are in `speed`, `faults`, `story` and `soak`. They start `nodes`, send `load`,
and read the `logs`. `campaign` keeps their `results`, from which `report` and `plots` make the
page.
"""
