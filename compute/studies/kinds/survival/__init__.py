"""Survival analysis.

Read the curves in this order: `follow_up`, `life_table`, `ties`, `moves`, `estimators`, `showing`,
`curves`. The Cox model begins in `cox_model`.
"""
