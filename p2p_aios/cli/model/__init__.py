"""`aios model`, over `compute.sdk.models`. Read in this order: `options`, `owners`, `commands`,
`showing`. `foreign` and `pretrained` serve models that AIOS has not trained."""
