"""The data pump: copies tables from databases and files into datasets, and back (whitepaper §5.4).

`intake` explains how a dataset is made, and `dataset` what it consists of.
"""
