"""Where datasets come from, and for what they may be used."""
