"""From a table to the inputs of a model, in the same way on every machine.

Read in this order: `document` (the format), `cells` (what a value means), `columns` (where it is in
a table), `transform` and `baskets` (apply a document), `sample`, `arrays`, `groups` and `fit` (make
one), `summary` (for people).
"""
