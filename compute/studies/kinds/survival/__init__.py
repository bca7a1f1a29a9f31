"""Survival analysis.

Read the curves in this order: `follow_up`, `life_table`, `ties`, `moves`, `estimators`, `showing`,
`curves`, `curve_tables`, and their tests `log_rank` and `gray`. Then the Cox model: `cox_model`,
`cox_risk_sets`, `cox_likelihood`, `cox_checks`, `cox_concordance` and `cox_proportional`.
"""
