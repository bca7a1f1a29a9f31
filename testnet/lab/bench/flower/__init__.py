"""One Flower app in a study, and in Flower's own deployment."""
