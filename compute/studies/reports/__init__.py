"""Results for people. Each algorithm has a module whose `present` gives its `blocks`."""
