"""Runs Ray's dashboard so that it calls nobody, and listens only on loopback.

    python ray_dashboard.py SCRIPT OPTIONS...

Even with usage statistics off, Ray asks the metadata services of three clouds where it runs, and
sends one report to its makers. It also serves its own metrics on all interfaces.
"""

import runpy
import sys

from ray._common.usage import usage_lib
from ray._private.authentication import http_token_authentication

if __name__ == "__main__":
    usage_lib.get_cloud_from_metadata_requests = lambda: "unknown"
    usage_lib.UsageReportClient.report_usage_data = lambda *_arguments: None
    http_token_authentication.start_metrics_http_server = lambda **_options: None
    del sys.argv[0]
    runpy.run_path(sys.argv[0], run_name="__main__")
