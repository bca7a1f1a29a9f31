"""`aios worker`: contribute computing power, and see who does."""
