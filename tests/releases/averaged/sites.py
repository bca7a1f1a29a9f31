"""A network like that of `studied.network`, stopped in an MLP study and a Flower study.

    app/          the Flower app, whose hash each site has approved
    done/         the result of each study
    said.json     the ids of both and of their open twins, their results, and the sites' logs

In each twin, two sites have sent their sums of step `OPEN_STEP`, and `west` has not. By then, both
have finished a round. The app counts its calls in `context.state`.
"""

import subprocess
from contextlib import AbstractContextManager

from tests.compute.flower.apps import PYTHON
from tests.releases.studied.network import SITES, aios, running
from tests.releases.trained.stored import DATA

ARCHIVE = "averaged.tar.xz"
RELEASES = sorted(archive.parent.name for archive in DATA.glob(f"*/{ARCHIVE}"))
STUDIES = {
    "mlp": "train --label approved --columns sex,age,income --model mlp --hidden 4 --rounds 4 "
    "--patience 0",
    "flower": f"flower app --rounds 6 --python {PYTHON}",
}
OPEN_STEP = 14


def running_site(site: str) -> AbstractContextManager[subprocess.Popen]:
    """Afterwards it is killed, as by a crash."""
    app = f"--app app --app-hash {aios(site, 'worker app app')['hash']} --app-python {PYTHON}"
    consent = "--allow-study fedavg --allow-study flower --allow-averaging"
    place = f"--node-config partition-id={SITES.index(site)}"
    return running(site, f"worker join --data {site}/people.csv {consent} {app} {place}")
