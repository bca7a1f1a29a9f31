"""From a table to the inputs of a model, in the same way on every machine.

The format is `document`, with its `encoding` and its `words` for people. `columns` finds a column,
and `column_types`, `cells`, `notation` and `levels` say what its values mean. `doubts` tells what
these assume, and `overlap` finds rows that two tables share.

To make a document: `choices` and a `summary` of the columns go into `fit`, which asks
`identifiers`, `scaling`, `arrays`, `groups` and `decision`.

To apply one: `transform` picks the class for its kind, from `inputs`, `tokens`, `pixels` or
`baskets`.

Other packages use `api`, `cells`, and `document`, which loads no numpy.
"""
