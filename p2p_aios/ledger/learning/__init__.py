"""Learning tasks, their rounds, and the panels that judge the rounds.

Read in this order: `chapter`, `records`, `phases`, then the life of a task:

- It begins with `submission` and `pricing`, and its rounds with `tasks` and `seating`.
- Contributors commit and reveal in `rounds`. Examiners offer test `rows`.
- The `panel` judges: `inspection`, `sealing`, `attestation` with `agreement`.
- A round ends by `payment` with `debts`, or by `deadlines`. Both lead to `ending`.

`chapter_2` adds `cancelling`, `groups` and `models`, and for privacy `private`, `budgets`,
`mask_groups`, `masked` and `unmasking`. Clients use `queries`, `income` and `reasons`.
"""
