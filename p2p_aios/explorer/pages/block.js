// One block: its header, who signed it, its transactions and what it did.

import { count, words } from "../frame/format.js";
import { Amount, Answer, Card, Fields, Id, Moment, Page, Plain, State, Table } from "../frame/parts.js";
import { useRead } from "../frame/reading.js";
import { to } from "../frame/router.js";
import { Events } from "../frame/values.js";
import { html } from "../frame/view.js";

export function BlockPage({ path: [name = ""] }) {
  const which = /^\d+$/.test(name) && name.length < 20 ? { height: Number(name) } : { hash: name };
  const found = useRead("block.get", { ...which, transactions: true, outcome: true });
  return html`<${Answer} of=${found}>${(block) => html`<${Block} block=${block} />`}<//>`;
}

function Block({ block: { hash, header, transactions, transaction_ids: ids, certificate, outcome } }) {
  const rows = ids.map((id, index) => ({
    id, action: transactions[index].body.action, receipt: outcome.receipts[index],
  }));
  return html`
    <${Page} kind="Block" title=${count(header.height)} id=${hash}>
      <nav class="steps" aria-label="Neighbours">
        ${header.height > 1 && html`<a href=${to("block", header.height - 1)}>Previous</a>`}
        <a href=${to("block", header.height + 1)}>Next</a>
      </nav>
      <div class="grid">
        <${Card} title="Header">
          <${Fields} rows=${[
            ["Time", html`<${Moment} ms=${header.timestamp_ms} />`],
            ["Proposer", html`<${Id} page="account" id=${header.proposer} />`],
            ["Epoch", html`<a class="number" href=${to("epoch", header.epoch)}>${count(header.epoch)}</a>`],
            ["View", count(header.view)],
            ["Parent", header.height > 1 ? html`<${Id} page="block" id=${header.parent} />` : "Genesis"],
            ["State root", html`<${Plain} id=${header.state_root} />`],
            ["Receipts root", html`<${Plain} id=${header.receipts_root} />`],
            ["Contribution root", html`<${Plain} id=${header.pash_root} />`],
          ]} />
        <//>
        <${Card} title="Finality">
          ${certificate === null
            ? html`<p>A later block's certificate made this block final.</p>`
            : html`<${Fields} rows=${[
              ["Vote", html`<${State} name=${certificate.ballot.kind} kind="good" />`],
              ["View", count(certificate.ballot.view)],
              ["Signed by seats", certificate.seats.join(", ")],
            ]} />`}
        <//>
      </div>
      <${Card} title="Transactions" note=${count(rows.length)}>
        <${Table} label="Transactions" rows=${rows} columns=${COLUMNS} keyOf=${(each) => each.id} empty="This block has no transactions." />
      <//>
      <${Card} title="Done by the block itself" note=${count(outcome.events.length)}><${Events} events=${outcome.events} /><//>
    <//>
  `;
}

function Action({ action, receipt }) {
  const { proposal } = [action, ...receipt.events].find((each) => each.proposal) ?? {};
  return html`
    <p class="breaks">
      ${words(action.type)} ${action.type === "CallContract" && html`<code>${action.method}</code>`}
      ${proposal && html`<a class="in-text" href=${to("proposal", proposal)}>${action.type === "CastVote" && "on proposal "}${proposal}</a>`}
    </p>
  `;
}

const COLUMNS = [
  ["Transaction", ({ id }) => html`<${Id} page="transaction" id=${id} />`],
  ["Action", (row) => html`<${Action} ...${row} />`],
  ["Result", ({ receipt }) => html`<${State} name=${receipt.code} kind=${receipt.code === "ok" ? "good" : "bad"} />`],
  ["Fee", ({ receipt }) => html`<${Amount} units=${receipt.fee} />`, "number"],
];
