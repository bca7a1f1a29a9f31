"""`aios worker`. Read in this order: `commands`, `options`, `rows` (for examiners)."""
