"""Runs Flower apps without importing Flower.

`project` reads an app's folder, and `child` starts the script `host` in the app's own environment.
`compute.studies.kinds.flower.algorithm` makes a study of that.
"""
