"""The chapter `studies`."""
