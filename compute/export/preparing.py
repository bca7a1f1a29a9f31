"""Python for the model card, which prepares texts and categories for `model.onnx` without AIOS.

It repeats `compute.features.cells`, and a test compares the two.
"""

from typing import Final

PREPARE_SOURCE: Final = r'''import datetime as dt, decimal, itertools, re, zlib
from unicodedata import ucd_3_2_0 as ucd
import numpy as np

BLANKS = r"[\x00-\x20\x7f-\xa0\u2000-\u200b\u2028-\u202f\u2066-\u2069\u3000]+"
WORD = r"[0-9a-z\u00c0-\u1fff\u2070-\u2fff\u3040-\U0010ffff]+"
NUMBER = r"[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d{1,3})?"
DATE = (r"(?:(\d{4})[-/](\d\d?)[-/](\d\d?)|(\d\d?)\.(\d\d?)\.(\d{4}))(?:[t ](\d\d?):(\d\d)"
        r"(?::(\d\d)(?:[.,]\d+)?)? ?(?:z|utc|([+-])(\d\d):?(\d\d)?)?)?")

def key(text):
    """The same for all spellings of a value."""
    text = re.sub(BLANKS, " ", text[:4096]).strip(" ")
    runs = itertools.groupby(text, lambda letter: ucd.category(letter) == "Cn")
    text = "".join("".join(run) if is_new else ucd.normalize("NFKC", "".join(run)).casefold()
                   for is_new, run in runs)
    if re.fullmatch(NUMBER, text, re.ASCII):
        number = decimal.Decimal(text).normalize(decimal.Context(prec=80))
        return f"{number:f}" if number else "0"
    if date := re.fullmatch(DATE, text, re.ASCII):
        parts = date.group(*((1, 2, 3) if date[1] else (6, 5, 4)), 7, 8, 9, 11, 12)
        *local, hours, minutes = (int(part or 0) for part in parts)
        zone = dt.timedelta(hours=hours, minutes=minutes)
        try:
            return str(dt.datetime(*local) + (zone if date[10] == "-" else -zone))
        except (ValueError, OverflowError):
            pass
    return text

def prepare(features, column, texts):
    """The input for a column of categories or texts. features: features.json, parsed."""
    (feature,) = (own for own in features["features"] if own["name"] == column)
    gaps = dict.fromkeys(map(key, ["", *features["missing"]]), "")
    if "categories" in feature:
        known = gaps | {key(name): name for name in feature["categories"]}
        return np.array([known.get(key(text or ""), text) for text in texts], object)
    bags = np.zeros((len(texts), feature["buckets"]), np.float32)
    for bag, text in zip(bags, (key(text or "") for text in texts)):
        for word in re.findall(WORD, gaps.get(text, text)):
            bag[zlib.crc32(word.encode()) % len(bag)] = 1
    return bags
'''
