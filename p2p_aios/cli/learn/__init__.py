"""`aios learn`. Read in this order: `commands`, `files` with `options`, `submitting`, `rounds`."""
