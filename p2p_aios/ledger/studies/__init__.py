"""The chapter of studies. Read in this order: `records`, `submission`, `steps`, `ending`."""
