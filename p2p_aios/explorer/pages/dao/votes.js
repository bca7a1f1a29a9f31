// The votes on a proposal, and the voting power of an account.

import { Scale } from "../../frame/charts.js";
import { ALL_POWER, powerText } from "../../frame/dao.js";
import { words } from "../../frame/format.js";
import { usePages } from "../../frame/paging.js";
import { Answer, Card, Fields, Height, Id, Quote, State, Table } from "../../frame/parts.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { html } from "../../frame/view.js";

const PAGES = { cursor: "before", placeOf: ({ voter }) => voter, rows: 25 };
/** In the order of the bar: the first two count for the quorum. */
const SUPPORTS = ["yes", "abstain", "no"];
const COLOURS = { yes: "good", no: "bad" };

export function Tally({ poll }) {
  const { quorum } = poll.terms;
  const x = (power) => `${(100 * power) / ALL_POWER}%`;
  const starts = [0, poll.yes, poll.yes + poll.abstain];
  return html`
    <${Card} title="Tally" note="as shares of all influence">
      <svg class="tally" aria-hidden="true">
        <rect class="whole" y="20%" width="100%" height="60%" />
        ${SUPPORTS.map((support, place) => html`<rect class=${support} x=${x(starts[place])} y="20%" width=${x(poll[support])} height="60%" />`)}
        <line x1=${x(quorum)} x2=${x(quorum)} y1="0" y2="100%" />
      </svg>
      <${Scale} marks=${["0 %", "50 %", "100 %"]} />
      <ul class="flat key">
        ${SUPPORTS.map((support) => html`<li class=${support}>${words(support)} ${powerText(poll[support])}</li>`)}
        <li class="quorum">Quorum ${powerText(quorum)} of yes and abstain: ${poll.yes + poll.abstain >= quorum ? "reached" : "not reached"}</li>
      </ul>
    <//>
  `;
}

export function Votes({ number }) {
  const { found, isFirst, turns } = usePages("gov.votes", { number }, PAGES);
  return html`
    <${Card} title="Votes" note="the newest first">
      <${Answer} of=${found}>${(votes) => html`
        <${Table} label="Votes" rows=${votes} columns=${COLUMNS} keyOf=${({ voter }) => voter} empty=${isFirst ? "Nobody has voted." : "There is nothing older."} />
        ${turns(votes)}
      `}<//>
    <//>
  `;
}

const COLUMNS = [
  ["Voter", ({ voter }) => html`<${Id} page="account" id=${voter} />`],
  ["Vote", ({ support }) => html`<${State} name=${support} kind=${COLOURS[support]} />`],
  ["Power", ({ power }) => powerText(power), "number unbroken"],
  ["Its reason", ({ reason }) => (reason === "" ? "–" : html`<${Quote} text=${reason} />`)],
  ["Block", ({ height }) => html`<${Height} height=${height} />`, "number minor"],
];

/** Nothing, if the account has neither influence nor a part in a delegation. */
export function VotingPower({ address }) {
  const { value: found, mark } = useRead("gov.power", { address }, onBlock);
  if (!(found?.own || found?.received || found?.delegate)) return null;
  return html`
    <${Card} title="Votes in the DAO" note="as shares of all influence" mark=${mark}>
      <${Fields} rows=${[
        ["Voting power", powerText(found.power)],
        ["Own influence", powerText(found.own)],
        ["Delegate", found.delegate === null ? "None: it votes itself" : html`<${Id} page="account" id=${found.delegate} />`],
        ["From others", powerText(found.received)],
      ]} />
    <//>
  `;
}
