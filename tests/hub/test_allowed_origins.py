"""Pages of other sites (CORS)."""

import httpx
import pytest

from compute.hub.access import ApiKey
from compute.hub.server import HubSettings
from p2p_aios.errors import Invalid
from tests.hub.serving import ROW, agents_of, open_hub

KEY, PAGE = "k" * 16, "https://app.example"
CALLS = {"/agents/plans": {"arguments": ROW}, "/mcp": {"jsonrpc": "2.0", "id": 1, "method": "ping"}}
PREFLIGHT = {
    "access-control-request-method": "POST",
    "access-control-request-headers": "authorization,mcp-protocol-version,x-stainless-os",
}
ALLOWED = "access-control-allow-origin"


async def test_only_allowed_pages_get_answers_and_they_need_the_key(models):
    settings = {"keys": {"app": ApiKey(KEY)}, "origins": ("https://App.example:443/",)}
    own = {"origin": PAGE, "accept": "application/json, text/event-stream"}
    key = {"authorization": f"Bearer {KEY}"}
    async with (
        open_hub(agents_of(models, "plans"), **settings) as url,
        httpx.AsyncClient(base_url=url, headers=own, trust_env=False, timeout=60) as http,
    ):
        for path, body in CALLS.items():
            asked = await http.options(path, headers=PREFLIGHT)
            assert (asked.status_code, asked.headers[ALLOWED]) == (200, PAGE)
            assert "x-stainless-os" in asked.headers["access-control-allow-headers"]
            for headers, status in ({}, 401), (key, 200):
                answer = await http.post(path, json=body, headers=headers)
                assert (answer.status_code, answer.headers[ALLOWED]) == (status, PAGE)
                assert "payment-required" in answer.headers["access-control-expose-headers"]
            for other in ("http://app.example", f"{PAGE}.example", "null"):
                headers = key | PREFLIGHT | {"origin": other}
                assert ALLOWED not in (await http.options(path, headers=headers)).headers
                assert (await http.post(path, json=body, headers=headers)).status_code == 403


@pytest.mark.parametrize("origin", ["localhost:5173", "null", f"{PAGE}/a", "https://*.example", ""])
def test_what_is_no_origin_is_refused(origin):
    with pytest.raises(Invalid, match="url_malformed"):
        HubSettings(origins=(origin,)).check()


def test_all_pages_may_call_only_a_hub_that_expects_strangers():
    HubSettings(origins=("*",), is_public=True).check()
    with pytest.raises(Invalid, match="hub_exposed"):
        HubSettings(origins=("*",)).check()
