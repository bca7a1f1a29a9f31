"""The network in one process is cheap only while it loads little."""

import subprocess

from p2p_aios.system.children import PYTHON

PROGRAM = """
import sys
import testnet.one_process.running
print(*sys.modules)
import testnet.one_process.jobs
print(*sys.modules)
"""


def test_a_study_loads_no_duties_and_jobs_load_neither_libp2p_nor_ray():
    printed = subprocess.check_output([*PYTHON, "-c", PROGRAM], text=True)
    for_studies, for_jobs = (set(line.split()) for line in printed.splitlines())
    assert {"p2p_aios.node.work.kinds", "p2p_aios.node.serving.job_child"} <= for_jobs - for_studies
    assert not for_jobs & {"libp2p", "ray"}
