"""From a sample of rows and a few wishes to a complete learning task.

Read in this order: `wishes` (what a user can say), `split` (holds test rows back), `protection` and
`defaults` (what is chosen otherwise), `plan` (puts it together), `choices` (says it to people).
`limits` has what the chain allows, and `progress` follows the task when it runs.
"""
