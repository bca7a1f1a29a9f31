"""Survival analysis. Read in order: `follow_up`, `life_table`, `ties`, `kaplan_meier`, `cox`."""
