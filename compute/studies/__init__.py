"""Studies: the answer that the pooled rows would give, from masked sums.

`api` is the door for the commands. Read in this order:

- `algorithm` (the interface) with `options`, `settings`, `rows`, `cohort`, `rules` and `result`;
- `course` (the pure step) with `census`, `derived` and `quality`;
- `protocol` (who can read what) with `ring` and `sealing`;
- `registry` and `kinds`, built of `descriptive`, `regression`, `scoring` and `distributions`,
  with `outcomes` and `spelling`, `mixed`, `meta` and `propensity`, and for models of `training`,
  `frozen` and `averaging`;
- `evidence`, `folder` and `reports`: what the submitter gets; `wording`: a request in words.
"""
