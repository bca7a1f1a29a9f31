"""An invented trial whose centres differ in size, baseline and effect."""

import numpy as np
import pandas as pd


def invent_centres(sizes=(60, 90, 140, 75, 220, 110), deviation=0.7, seed=1):
    random, frames = np.random.default_rng(seed), []
    for size in sizes:
        baseline, effect = random.normal(0, deviation, 2)
        age = random.normal(60 + random.normal(0, 3), 10, size).round(1)
        arm, stage = random.integers(0, 2, size), random.choice(["a", "b", "c"], size)
        eta = baseline + (0.5 + effect) * arm + 0.03 * (age - 70) + 0.4 * (stage == "c")
        columns = {"arm": arm, "age": age, "stage": stage}
        columns["years"] = random.uniform(1, 3, size).round(2)
        columns["score"] = (100 + 5 * eta + random.normal(0, 6, size)).round(2)
        columns["ill"] = (random.logistic(size=size) < eta).astype(int)
        columns["visits"] = random.poisson(np.exp(eta) * columns["years"])
        frames.append(pd.DataFrame(columns))
    return frames
