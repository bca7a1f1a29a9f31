"""Descriptive statistics: the cohort table, with `summaries`, `numerals` and a `population`."""
