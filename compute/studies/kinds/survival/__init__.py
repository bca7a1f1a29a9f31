"""Survival analysis. Read in this order: `follow_up`, `life_table`, `kaplan_meier`, `cox`."""
