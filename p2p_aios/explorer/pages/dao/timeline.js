// The state of a proposal, and the blocks at which it changes: `ledger/governance/lifecycle.py`.

import { plural, when } from "../../frame/format.js";
import { Card, Height, State } from "../../frame/parts.js";
import { useRead } from "../../frame/reading.js";
import { html } from "../../frame/view.js";

/** [colour, meaning] */
const STATES = {
  pending: ["", "The vote has not begun. Until then, the proposer can cancel it."],
  active: ["", "Accounts vote with the power that they had when it was made."],
  cancelled: ["bad", "The proposer has taken it back before the vote."],
  defeated: ["bad", "It had no quorum, or not more yes than no."],
  queued: ["good", "It has succeeded, and waits for the end of its timelock."],
  ready: ["good", "It has succeeded, and anybody can execute it."],
  expired: ["bad", "It has succeeded, but nobody has executed it in time."],
  executed: ["good", "It has succeeded, and has taken effect."],
};

export const ProposalState = ({ state }) => html`<${State} name=${state} kind=${STATES[state]?.[0]} />`;

export function Timeline({ view }) {
  const interval = useRead("chain.genesis").value?.params.block_interval_ms;
  const steps = stepsOf(view);
  const next = steps.find(([, block]) => block > view.height);
  return html`
    <${Card} title="State">
      <p><${ProposalState} state=${view.state} /> ${STATES[view.state]?.[1]}</p>
      <ol class="phases timeline">${steps.map((step) => {
        const [title, block, note] = step;
        const isPast = block <= view.height;
        return html`
          <li key=${title} class=${isPast ? "past" : step === next ? "now" : null}>
            <strong>${title}</strong>
            <p>Block ${isPast ? html`<${Height} height=${block} />` : block}</p>
            <p>${interval && when((block - view.height) * interval)}</p>
            ${note && html`<p>${note}</p>`}
          </li>
        `;
      })}</ol>
    <//>
  `;
}

/** [title, block, note] of the steps that it has taken, or can still take. */
function stepsOf({ proposal, poll: { start, deadline, executed, terms }, state, ready_from: from, ready_until: until }) {
  const extension = deadline - (start + terms.voting_blocks - 1);
  const left = state === "pending" || state === "active" ? terms.extension_blocks - extension : 0;
  const notes = [extension > 0 && `Extended by ${plural(extension, "block")}.`, left > 0 && `A late vote can add ${plural(left, "block")}.`];
  const steps = [
    ["Proposed", proposal.height],
    ["Vote begins", start],
    ["Vote ends", deadline, notes.filter(Boolean).join(" ")],
    ["Timelock ends", from - 1],
    executed === null ? ["Expires", until] : ["Executed", executed],
  ];
  return steps.slice(0, { cancelled: 1, defeated: 3 }[state]);
}
