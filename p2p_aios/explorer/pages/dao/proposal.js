// One proposal. What the chain has recorded comes before what the proposer says about it.

import { Answer, Card, Command, Id, Page, Quote } from "../../frame/parts.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { html } from "../../frame/view.js";
import { Effects, Trial } from "./effects.js";
import { Timeline } from "./timeline.js";
import { Tally, Votes } from "./votes.js";

const voting = (number) => html`<${Command} text=${`aios gov vote ${number} yes`} />`;
const executing = (number) => html`<${Command} text=${`aios gov execute ${number}`} />`;

/** The states in which it can still take effect: [what the reader can do, its command]. */
const OPEN = {
  pending: ["Vote when the vote has begun", voting],
  active: ["Vote: yes, no or abstain", voting],
  queued: ["Execute it after the timelock", executing],
  ready: ["Execute it", executing],
};

export function ProposalPage({ path: [number = ""] }) {
  const found = useRead("gov.proposal", { number: Number(number) }, onBlock);
  return html`<${Answer} of=${found}>${(view) => html`<${Proposal} view=${view} />`}<//>`;
}

function Proposal({ view }) {
  const { proposal, poll, state } = view;
  const { number, title, proposer, description, effects } = proposal;
  const [advice, command] = OPEN[state] ?? [];
  const hasVote = state !== "pending" && state !== "cancelled";
  return html`
    <${Page} kind=${html`Proposal ${number}, by <${Id} page="account" id=${proposer} />`} title=${html`<${Quote} text=${title} />`}>
      <${Timeline} view=${view} />
      <${Card} title=${command ? "What it does" : state === "executed" ? "What it did" : "What it would have done"} note="recorded by the chain">
        <${Effects} effects=${effects} />
        ${effects.some(({ call }) => call) && html`<p class="note">Each contract names its own methods, events and values. Nobody checks that it does what they say.</p>`}
      <//>
      ${command && html`<${Trial} proposal=${proposal} />`}
      ${description !== "" && html`
        <${Card} title="What the proposer says" note="it need not be true">
          <blockquote class="said" dir="auto" tabindex="0">${description}</blockquote>
        <//>
      `}
      ${hasVote && html`<${Tally} poll=${poll} /><${Votes} number=${number} />`}
      ${command && html`<${Card} title=${advice} mark=${null}>${command(number)}<//>`}
    <//>
  `;
}
