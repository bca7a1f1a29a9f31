"""Results for people.

The report of a kind is made of `blocks`; `coefficients`, `score`, `train` and `table_model` have
shared ones. `page` writes these as HTML, with `plots`, `pictures` as SVG files, and `card` as a
model card.
"""
