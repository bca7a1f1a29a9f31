"""A site's page on loopback: its requests, its log, and its budgets. It has no scripts."""

import io
import logging
from collections.abc import Iterable, Sequence
from html import escape
from pathlib import Path
from typing import Final
from urllib.parse import parse_qsl

import trio
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response
from starlette.routing import Route, Router

from compute.contributor.approval.desk import FiledRequest, RequestDesk
from compute.contributor.approval.wording import describe_filed
from compute.contributor.data.origin import DataOrigin
from compute.contributor.enrolment import LINK
from compute.contributor.log import listing
from compute.contributor.log.store import SiteLog
from compute.privacy.accounts import find_accounts, name_place, read_account
from compute.privacy.budget import DELTA
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.explorer.files import FOLDER
from p2p_aios.rpc.api import read_body, serve_guarded
from p2p_aios.system import terminal
from p2p_aios.system.files import replace_file, try_lock
from p2p_aios.system.names import with_names
from p2p_aios.types.privacy import DELTA_ONE
from p2p_aios.units import FIXED_ONE

ROWS_MAX: Final = 200
FORM_BYTES_MAX: Final = 4096
FORM_S_MAX: Final = 10
PAGES: Final = {"./": "Requests", "log": "Log", "budget": "Budget"}
HEADERS: Final = {
    "content-security-policy": "default-src 'none'; style-src 'self'; form-action 'self'; "
    "base-uri 'none'; frame-ancestors 'none'",
    "x-content-type-options": "nosniff",
}
_STYLE: Final = """
.rows { overflow-x: auto } summary { cursor: pointer }
.parameters, summary + * { margin-top: 1rem } .parameters input { width: min(70vw, 26rem) }
button[value=approve] { background: var(--accent); color: var(--surface) }
.fields > .fault { padding: .5rem } h1 { margin-bottom: 1rem }
"""

log = logging.getLogger(__name__)


async def serve_page(folder: Path, origins: Sequence[DataOrigin], port: int) -> None:
    """Until cancelled. Raises as `serve_guarded`."""
    route = Route("/{name:path}", SitePage(folder, origins).answer, methods=["GET", "POST"])
    async with trio.open_nursery() as nursery:
        url = await nursery.start(serve_guarded, Router([route]), port)
        replace_file(folder / LINK, f"{url}/".encode())
        with (folder / LINK).open("ab") as file:
            while not try_lock(file.fileno(), folder):
                await trio.lowlevel.checkpoint()
            log.info("the site's page is ready; `aios worker page` opens it")
            await trio.sleep_forever()


class SitePage:
    def __init__(self, folder: Path, origins: Sequence[DataOrigin]) -> None:
        self._folder, self._origins, self._desk = folder, origins, RequestDesk(folder)

    async def answer(self, request: Request) -> Response:
        try:
            if request.method == "POST":
                form = (await read_body(request, FORM_BYTES_MAX, FORM_S_MAX)).decode("latin-1")
                response = await trio.to_thread.run_sync(self._decide, dict(parse_qsl(form)))
            else:
                asked = request.path_params["name"], request.query_params.get("request")
                response = await trio.to_thread.run_sync(self._show, *asked)
        except (AiosError, OSError) as fault:
            response = _frame("That did not work", _text("p", str(fault), "fault"), status=400)
        response.headers.update(HEADERS)
        return response

    def _decide(self, form: dict[str, str]) -> Response:
        desk, digest, by = self._desk, form.get("digest", ""), "the site's page"
        if desk.find(digest).request.digest.hex() != digest:
            raise Invalid("request_changed", "the request has changed; read it again")
        match form.get("decision"):
            case "approve":
                desk.approve(digest, by, form.get("fingerprint"), form.get("submitter"))
            case "reject":
                desk.reject(digest, by)
            case "withdraw":
                desk.withdraw(digest, by)
        return RedirectResponse("./", 303)

    def _show(self, name: str, request: str | None) -> Response:
        match name:
            case "":
                listed = self._desk.list_requests()[::-1]
                listed.sort(key=lambda filed: (not filed.is_open, filed.state))
                waiting = sum(filed.status == "waiting" for filed in listed)
                said = f"Waiting for your decision: {waiting}. Reload the page to see new ones."
                return _frame("Requests", _text("p", said), *map(self._card, listed[:ROWS_MAX]))
            case "log":
                return _frame("Log", *_show_log(SiteLog(self._folder), request))
            case "log.csv":
                listing.write_csv(listing.read_entries(SiteLog(self._folder)), file := io.BytesIO())
                return Response(file.getvalue(), media_type="text/csv")
            case "budget":
                said = "A smaller ε protects better. After an exact result, no ε holds."
                rows = {origin.name: self._budget_of(origin) for origin in self._origins}
                table = _table(("table", "ε spent", "limit of ε"), rows)
                return _frame("Budget", _text("p", said), table)
            case "style.css":
                return Response((FOLDER / name).read_text("utf-8") + _STYLE, media_type="text/css")
        return _frame("There is no such page", status=404)

    def _card(self, filed: FiledRequest) -> str:
        request, known, form = filed.request, self._desk.known(), ""
        button = '<button name="decision" value="{}" {}>{}</button>'.format
        if filed.status == "waiting":
            if known.unconfirmed(request):
                form = "<label>The fingerprint that your partners read to you"
                form += '<input name="fingerprint" required autocomplete="off"></label>'
            if not known.is_confirmed(request):
                form += "<label>The fingerprint that the submitter reads to you (optional)"
                form += '<input name="submitter" autocomplete="off"></label>'
            form += button("approve", "", "Approve") + button("reject", "formnovalidate", "Reject")
        elif filed.status == "approved" and filed.is_open:
            form = button("withdraw", "", "Withdraw consent for good")
        return (
            f'<details class="card"{" open" if form else ""}><summary>'
            f"{_text('b', f'{request.kind} for {request.submitter}')} "
            f"{_text('span', filed.status, 'state')}</summary>"
            f'{_fields(describe_filed(filed, known))}<form class="parameters" method="post">'
            f'<input type="hidden" name="digest" value="{request.digest.hex()}">{form}</form>'
            "</details>"
        )

    def _budget_of(self, origin: DataOrigin) -> list[str]:
        account = read_account(find_accounts(self._folder), name_place(origin.place))
        limit = account.limit
        spent = listing.format_epsilon(account.cost, limit.delta / DELTA_ONE if limit else DELTA)
        return [origin.name, spent, f"{limit.epsilon / FIXED_ONE:g}" if limit else "none recorded"]


def _show_log(site_log: SiteLog, request: str | None) -> Iterable[str]:
    address, since, _ = listing.read_beginning(site_log)
    yield _text("p", f"What has left {with_names(address)} since {since}, by its own record.")
    yield '<p><a class="in-text" href="log.csv" download>Download all entries as CSV</a>, or '
    yield "compare them with the chain: <code>aios worker log --check</code></p>"
    entries = listing.read_entries(site_log, request)
    if request is None:
        yield _table(listing.SUMMARY_TITLES, listing.summarize(entries), "log?request=")
        return
    if shared := listing.describe_entries(entries):
        yield f'<div class="card">{_fields(shared.items())}</div>'
    yield _table(listing.ENTRY_TITLES, {str(it.entry): it.cells() for it in reversed(entries)})


def _frame(title: str, *parts: str, status: int = 200) -> Response:
    links = "".join(
        f'<a href="{path}"{" aria-current=page" if name == title else ""}>{name}</a>'
        for path, name in PAGES.items()
    )
    page = f"""<!doctype html><html lang="en"><meta charset="utf-8"><title>{title} · AIOS</title>
<meta name="viewport" content="width=device-width"><link rel="stylesheet" href="style.css">
<header class="side"><b class="brand">AIOS site</b><nav aria-label="Pages">{links}</nav></header>
<main class="column"><h1>{title}</h1>{"".join(parts)}</main></html>"""
    return HTMLResponse(page, status)


def _table(titles: Sequence[str], rows: dict[str, list[str]], link: str = "") -> str:
    """link: the first cell of a row leads to this, followed by its key."""
    html = '<div class="card rows" tabindex="0"><table><thead><tr>'
    html += "".join(_text("th", title) for title in titles) + "<tbody>"
    for key, (name, *cells) in list(rows.items())[:ROWS_MAX]:
        first = _text("span", name, "id")
        first = f'<a href="{escape(link + key)}">{first}</a>' if link else first
        shown = (first, *(_text("span", cell) for cell in cells))
        html += "<tr>" + "".join(map('<td data-title="{}">{}'.format, titles, shown))
    html += "</table>"
    if len(rows) > ROWS_MAX:
        html += f"<p>These are the latest {ROWS_MAX} of {len(rows):,}.</p>"
    return f"{html}</div>"


def _fields(rows: Iterable[tuple[str, str]]) -> str:
    pairs = (
        f"<div{' class=fault' if label.isupper() else ''}>{_text('dt', label)}"
        f"{_text('dd', text)}</div>"
        for label, text in rows
    )
    return f'<dl class="fields">{"".join(pairs)}</dl>'


def _text(tag: str, text: str, style: str = "") -> str:
    return f'<{tag} class="{style}">{escape(terminal.escape(text))}</{tag}>'
