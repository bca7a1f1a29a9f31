"""Descriptive statistics: the cohort table, with `summaries` and a reference `population`."""
