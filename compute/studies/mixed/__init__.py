"""Mixed models with one random intercept, that of the study's site: `(1 | site)` in a formula."""
