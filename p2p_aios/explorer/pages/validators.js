// Validators, and how far the epoch is.

import { useBlocks } from "../frame/chain.js";
import { useBlocksMark } from "../frame/checking.js";
import { amount, count, percent, plural } from "../frame/format.js";
import { memberRoles, useMembers } from "../frame/names.js";
import { Answer, Card, Figure, Figures, Id, Page, Table } from "../frame/parts.js";
import { onBlock, useRead } from "../frame/reading.js";
import { to } from "../frame/router.js";
import { html } from "../frame/view.js";
import { REPORTED } from "../frame/provenance.js";
import { listEngines, listModels } from "./jobs/offers.js";

export function ValidatorsPage() {
  const found = useRead("validator.list", {}, onBlock);
  const { value: committee, mark } = useRead("committee.get", {}, onBlock);
  const seats = (committee?.members ?? []).map((each, seat) => ({ ...each, seat }));
  const leaving = seats.filter(({ address }) => found.value?.every((each) => each.address !== address));
  const columns = columnsFor([...found.value ?? [], ...leaving]);
  return html`
    <${Page} title="Validators">
      <${Epoch} />
      <${Answer} of=${found}>${(validators) => html`
        <${Card} title="Registered" note=${count(validators.length)}>
          <${Table} label="Validators" rows=${bySeat(validators)} columns=${columns} keyOf=${(each) => each.address} />
        <//>
      `}<//>
      ${leaving.length > 0 && html`
        <${Card} title="Leaving" note="Removed or retired, but still seated" mark=${mark}>
          <${Table} label="Leaving validators" rows=${leaving} columns=${columns.slice(0, 3)} keyOf=${(each) => each.address} />
        <//>
      `}
      <${Audited} />
      <${Members} />
    <//>
  `;
}

function Audited() {
  const { value: members, mark } = useRead("model.bases", {}, onBlock);
  const columns = [
    ["Validator", ({ validator }) => html`<${Id} page="account" id=${validator} />`],
    ["Models", ({ bases }) => listModels(bases)],
    ["Engines", ({ engines }) => listEngines(engines)],
  ];
  return members && html`
    <${Card} title="What they audit" note="as each of them says" mark=${mark}>
      <${Table} label="What they audit" rows=${members} columns=${columns} keyOf=${(each) => each.validator} />
    <//>
  `;
}

function Members() {
  const members = [...useMembers().values()].sort((a, b) => a.name.localeCompare(b.name));
  const columns = [["Member", ({ account }) => html`<${Id} page="account" id=${account} />`], ["Roles", memberRoles]];
  return members.length > 0 && html`
    <${Card} title="Named members" mark=${REPORTED} note=${count(members.length)}>
      <${Table} label="Members" rows=${members} columns=${columns} keyOf=${(each) => each.account} />
    <//>
  `;
}

function Epoch() {
  const last = useBlocks().at(-1)?.header;
  const mark = useBlocksMark();
  const length = useRead("chain.genesis").value?.params.epoch_blocks;
  if (last === undefined || length === undefined) return null;
  const done = ((last.height - 1) % length) + 1;
  return html`
    <${Figures}>
      <${Figure} name="Epoch" mark=${mark} value=${count(last.epoch)} note=${last.epoch > 0
        ? html`<a href=${to("epoch", last.epoch - 1)}>Payouts of the last epoch</a>`
        : `${plural(length, "block")} each`} />
      <${Figure} name="Blocks of this epoch" mark=${mark} value=${count(done)} unit=${`of ${count(length)}`}
        note=${html`<progress max=${length} value=${done} aria-label="Progress of the epoch"></progress>`} />
    <//>
  `;
}

const bySeat = (validators) => [...validators].sort(
  (a, b) => (a.seat ?? Infinity) - (b.seat ?? Infinity) || (a.address < b.address ? -1 : 1),
);

function columnsFor(validators) {
  const weight = validators.reduce((sum, each) => sum + each.weight, 0);
  return [
    ["Seat", ({ seat, is_away }) => seat ?? (is_away ? "away" : "–"), "number"],
    ["Validator", ({ address }) => html`<${Id} page="account" id=${address} />`],
    ["Voting weight", (each) => percent(each.weight, weight), "number"],
    ["Rewards go to", ({ owner }) => html`<${Id} page="account" id=${owner} />`],
    ["Influence", (each) => percent(each.influence_share, 1e9), "number unbroken"],
    ["Bond, AIOS", ({ bond }) => amount(bond, 0), "number"],
    ["Blocks this epoch", ({ blocks }) => count(blocks), "number"],
    ["Wrong attestations", (each) => count(each.wrong_attestations), "number"],
  ];
}
