"""Frozen, pretrained `encoders` of images or texts.

`embedding` with `cache` and `copies`, and `usable`: what a site does once with its rows.
"""
