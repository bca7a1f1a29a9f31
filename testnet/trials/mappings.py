"""`--rename` and `--recode` for the user's own files: gives each the mapping of a real site."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from compute.contributor.studies.api import parse_recode, parse_rename, read_own_names
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted
from testnet.trials.study_network import LocalSites, MappingWishes, SiteFile


def map_files(files: Mapping[str, SiteFile], sites: LocalSites) -> dict[str, SiteFile]:
    """A wish holds for the site that it names, or else for each file that has its column.

    Raises Invalid: `mapping_malformed`, `unknown_column`, and as the reader of tables.
    """
    mapped = dict(files)
    if not (sites.rename or sites.recode):
        return mapped
    headers = {site: read_own_names(file.find_origin()) for site, file in files.items()}
    known = {site: [*names] for site, names in headers.items()}
    for target, common in _list_renames(sites.rename):
        own, holders = _find_holders("--rename", target, headers)
        for site in holders:
            mapped[site] = replace(mapped[site], renamed=(*mapped[site].renamed, (own, common)))
            known[site].append(common)
    for target, code, meaning in _list_recodes(sites.recode, files):
        column, holders = _find_holders("--recode", target, known)
        for site in holders:
            recoded = (*mapped[site].recoded, (column, code, meaning))
            mapped[site] = replace(mapped[site], recoded=recoded)
    return mapped


def _find_holders(
    option: str, target: str, headers: Mapping[str, Sequence[str]]
) -> tuple[str, list[str]]:
    """target: COLUMN or SITE:COLUMN. Returns the column, and the sites that are meant."""
    site, sign, rest = target.partition(":")
    column, meant = (rest, [site]) if sign and site in headers else (target, [*headers])
    holders = [site for site in meant if column_key(column) in map(column_key, headers[site])]
    if not holders:
        why = f"{option} names the column {quoted(column)}, which is not in {listed(meant)}"
        raise Invalid("unknown_column", why)
    return column, holders


def _list_renames(wishes: MappingWishes) -> list[tuple[str, str]]:
    if not isinstance(wishes, Mapping):
        return [parse_rename(text) for text in _list_texts(wishes)]
    if not all(isinstance(common, str) for common in wishes.values()):
        raise Invalid("mapping_malformed", "write rename={'Alter': 'age', 'north:Sexe': 'sex'}")
    return [(str(own), common) for own, common in wishes.items()]


def _list_recodes(wishes: MappingWishes, sites: Collection[str]) -> list[tuple[str, str, str]]:
    if not isinstance(wishes, Mapping):
        return [_parse_site_recode(text, sites) for text in _list_texts(wishes)]
    recodes = []
    for target, codes in wishes.items():
        if not isinstance(codes, Mapping) or any(isinstance(m, Mapping) for m in codes.values()):
            raise Invalid("mapping_malformed", "write recode={'north:sex': {'w': 'female'}}")
        for code, meaning in codes.items():
            recodes.append((str(target), str(code), "" if meaning is None else str(meaning)))
    return recodes


def _parse_site_recode(text: str, sites: Collection[str]) -> tuple[str, str, str]:
    target, code, meaning = parse_recode(text)
    if target in sites and ":" in code:
        column, _, code = code.partition(":")
        target = f"{target}:{column}"
    return target, code, meaning


def _list_texts(wishes: object) -> list[str]:
    if isinstance(wishes, list | tuple):
        return [*map(str, wishes)]
    return [str(wishes)] if wishes else []
