"""Runs the algorithm `flower` without a chain."""

import json
from dataclasses import replace

from compute.flower.array_files import ArrayFile, write_arrays
from compute.studies.kinds.flower.algorithm import ALGORITHM
from compute.studies.kinds.flower.plan import FlowerSettingsV3
from compute.studies.result import decode_result, encode_result
from compute.studies.rounds.parcels import StartFile
from compute.studies.rounds.training import TRAINED
from compute.studies.rows import SiteRows
from tests.compute.flower.apps import install
from tests.studies.local import OPEN, HeldChunks, begin, check_tagged

RULES = replace(OPEN, allows_averaging=True)


def site_of(app):
    def run_app(order, weights, own, folder):
        return app.take_turn({**order, "run": 1}, weights, own, folder, app.folder / "output")

    return SiteRows(HeldChunks([]), {}, 0, 0, run_app=run_app)


def site_with(train, reply):
    """Functions take the place of the app. Both get the site, `reply` also phase and round."""

    def answer(order):
        return json.dumps({it[0]: reply(order["site"], *it) for it in order["phases"]})

    def run_app(order, weights, _own, folder):
        if "train" in dict(order["phases"]):
            write_arrays(folder / TRAINED, train(ArrayFile(weights).load_all(), order["site"]))
        return answer(order)

    return SiteRows(None, {}, 0, 0, run_app=run_app)


def plan(arrays, rounds, momentum=0.0):
    """What `settle` would give for an app with FedAvgM."""
    write_arrays((start := StartFile()).path, arrays)
    start.seal()
    optimizer = json.dumps({"server_momentum": momentum} if momentum else {})
    sizes = ArrayFile(start.path).values, len(start.attachment)
    return FlowerSettingsV3("0" * 64, rounds, "FedAvgM", optimizer, "{}", "{}", *sizes), start


def conduct(settings, start, sites, rules=RULES, rosters=None):
    """The final arrays, and the result as the submitter reads it."""
    sites = [replace(rows, attachment=start.attachment) for rows in sites]
    course = begin(ALGORITHM, settings, len(sites), rules)
    check_tagged([question for question, _ in course.run_locally(sites, rosters, start.path)])
    return course.outcome.weights.load_all(), decode_result(encode_result(course.result))


def run(folder, rules=RULES, **options):
    """Of the app in a folder, at two sites: the final arrays, the metrics and the result."""
    settings, start = ALGORITHM.make(install(folder), sites=2, **options)
    sites = [site_of(install(folder, site)) for site in range(2)]
    weights, result = conduct(settings, start, sites, rules)
    return weights, {tuple(row[:3]): row[3] for row in result.tables["metrics"].rows}, result
