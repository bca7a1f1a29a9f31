"""The door to studies from files. Trainings, which load other libraries, have `training`."""

from testnet.trials.flower import install_apps, name_app_sites
from testnet.trials.study import study_tables
from testnet.trials.study_network import LocalSites
