"""`aios worker`. Read in this order: `commands`, `joining` with its `options`, `ray_options`,
`tables` and `invited`; `status` and `listing`; `approvals`, `log`, `rows` (for examiners)."""
