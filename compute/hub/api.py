"""The front door for opening agents and serving them."""

from compute.hub.access import read_api_keys, read_certificate
from compute.hub.acting.file import read_tools
from compute.hub.agents import THRESHOLD, HubAgent
from compute.hub.following import fetch_agent, open_local, open_registered
from compute.hub.replicas import count_machines
from compute.hub.server import HubSettings, serve_hub
