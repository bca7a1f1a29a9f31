"""`aios model`, over `compute.sdk.models`. Read in this order: `options`, `owners`, `commands`,
`showing`."""
