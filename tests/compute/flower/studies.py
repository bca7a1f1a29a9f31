"""Runs each version of the algorithm `flower` without a chain."""

import base64
from dataclasses import replace

from compute.flower.child import HostReply
from compute.flower.hosted.records import unpack_arrays
from compute.studies.kinds.flower.algorithm_v3 import ALGORITHM
from compute.studies.result import decode_result, encode_result
from compute.studies.rounds.parcels import StartFile
from compute.studies.rows import SiteRows
from tests.compute.flower.apps import install
from tests.studies.local import OPEN, HeldChunks, begin, check_tagged

RULES = replace(OPEN, allows_averaging=True)


def site_of(app, attachment=b""):
    kept, output = {0: HostReply(0, b"", b"", b"")}, app.folder / "output"

    def call(number, order, arrays):
        if number not in kept:
            given = replace(kept[number - 1], arrays=arrays)
            kept[number] = app.call({**order, "run": 1}, given, app.folder, output)
        return kept[number].fields, kept[number].arrays

    def run_app(order, weights, own, folder):
        return app.take_turn({**order, "run": 1}, weights, own, folder, output)

    return SiteRows(HeldChunks([]), {}, 0, 0, attachment=attachment, app=call, run_app=run_app)


def conduct(algorithm, settings, start, sites, rules=RULES, rosters=None):
    """The final arrays, and the result as the submitter reads it."""
    is_file = isinstance(start, StartFile)
    sites = [replace(rows, attachment=start.attachment if is_file else start) for rows in sites]
    course = begin(algorithm, settings, len(sites), rules)
    steps = course.run_locally(sites, rosters, start.path if is_file else None)
    check_tagged([question for question, _ in steps])
    result = decode_result(encode_result(course.result))
    if is_file:
        return course.outcome.weights.load_all(), result
    return unpack_arrays(base64.b64decode(result.documents["weights"])), result


def run(folder, algorithm=ALGORITHM, rules=RULES, **options):
    """Of the app in a folder, at two sites: the final arrays, the metrics and the result."""
    settings, start = algorithm.make(install(folder), sites=2, **options)
    sites = [site_of(install(folder, site)) for site in range(2)]
    weights, result = conduct(algorithm, settings, start, sites, rules)
    return weights, {tuple(row[:3]): row[3] for row in result.tables["metrics"].rows}, result
