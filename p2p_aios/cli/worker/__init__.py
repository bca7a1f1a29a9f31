"""`aios worker`. Read in this order: `commands`, `joining` with its `options` and `tables`,
`approvals`, `log`, `rows` (for examiners)."""
