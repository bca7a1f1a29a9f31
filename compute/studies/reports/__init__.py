"""Results for people.

`describe`, `regress`, `survival`, `score` and `train` each have a function `present`, which gives
`blocks`. `page` writes these as HTML, with `plots`, and `card` as a model card.
"""
