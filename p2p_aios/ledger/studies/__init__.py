"""The chapter `studies`. Read in this order: `records`, `submission`, `steps`, `ending`."""
