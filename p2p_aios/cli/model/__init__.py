"""`aios model`, over `compute.sdk.models`. Read in this order: `commands`, `owners`, `showing`."""
