"""`--derive`: columns that each site calculates from the cells of one row.

The submitter turns the text into bounded data (`parsing`, `calls`, `ordering`), which travels in
the cohort (`expression`). A site shows it to its owner (`wording`), checks it against its table
(`fitting`) and calculates it (`evaluation`, `codes`). Algorithms see ordinary columns (`lineage`).
"""
