// One worker: its condition, what it offers, and what it has done and earned.

import { count, plural, words } from "../../frame/format.js";
import { Amount, Answer, Card, Fields, Figure, Figures, Height, Id, Page, State } from "../../frame/parts.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { html } from "../../frame/view.js";
import { Ago, Counted, Courses, useWholeJobs } from "./courses.js";
import { listEngines, listModels } from "./offers.js";

const CONDITIONS = { missed: "just missed", silent: "off (silent)", stopped: "off (stopped)" };

export const Condition = ({ worker: { condition } }) => html`
  <${State} name=${CONDITIONS[condition] ?? condition} kind=${condition === "ready" ? "good" : "bad"} />
`;

export const claimed = ({ machines, cores }) => (machines ? `${plural(machines, "machine")}, ${plural(cores, "core")}` : "–");

export function Earned({ totals: { pay, rewards, fees }, decimals }) {
  const units = BigInt(pay) + BigInt(rewards) - BigInt(fees);
  return html`<span>${units < 0n && "−"}<${Amount} units=${units < 0n ? -units : units} decimals=${decimals} /></span>`;
}

export function WorkerPage({ path: [address = ""] }) {
  const workers = useRead("worker.list", {}, onBlock);
  const counted = useRead("worker.totals", { address }, onBlock);
  const pages = useWholeJobs({ worker: address });
  return html`
    <${Page} title="Worker" id=${address}>
      <${Answer} of=${counted}>${({ workers: [totals], blocks }) => html`
        <${Figures}>
          <${Figure} name="Jobs delivered" value=${count(totals.delivered)} note=${plural(totals.rows, "row")} />
          <${Figure} name="Jobs missed" value=${count(totals.missed)}
            note=${totals.missed > 0 && html`last <${Ago} ms=${totals.last_missed_ms} />`} />
          <${Figure} name="Last delivered" value=${html`<${Ago} ms=${totals.last_delivered_ms} />`} />
          <${Figure} name="Earned less fees" value=${html`<${Earned} totals=${totals} decimals=${4} />`} />
        <//>
        <${Counted} blocks=${blocks} />
      `}<//>
      <div class="grid">
        <${Card} title="Offer">
          <${Answer} of=${workers}>${(all) => html`<${Offer} worker=${all.find((each) => each.address === address)} />`}<//>
        <//>
        ${counted.value && html`<${Card} title="Earnings" mark=${counted.mark}><${Earnings} totals=${counted.value.workers[0]} /><//>`}
      </div>
      ${counted.value && html`<${Courses} pages=${pages} worker=${address} />`}
    <//>
  `;
}

function Offer({ worker }) {
  if (!worker) return html`<p class="empty">This account is not registered as a worker now.</p>`;
  return html`
    <${Fields} rows=${[
      ["Condition", html`<${Condition} worker=${worker} />`],
      ["Since block", worker.absent_since && html`<${Height} height=${worker.absent_since} />`],
      ["Claims to have", claimed(worker)],
      ["Jobs now", `${worker.held} of ${worker.capacity}`],
      ["Kinds", worker.kinds.map(words).join(", ")],
      ...(worker.kinds.includes("batch") ? [
        ["Models", listModels(worker.batches, worker.models)],
        ["Engines", listEngines(worker.engines)],
        ["Brought models", worker.brought_mib ? `Up to ${worker.brought_mib} MiB` : "Takes none"],
        ["Confidential parts", worker.contact ? "Takes them, and reads their rows" : "Takes none"],
        ["Its node", worker.contact && html`<span class="breaks">${worker.contact.node}</span>`],
        ["Lowest price of a part", coinsIfAny(worker.price_min ?? "0") ?? "None stated"],
      ] : []),
      ["Bond", html`<${Amount} units=${worker.bond} />`],
      ["Home", html`<${Id} page="account" id=${worker.home} />`],
    ]} />
    <p class="note">Machines, cores, engines and the names of models are the worker's own word. Nobody checks them.</p>
  `;
}

const coins = (units) => html`<${Amount} units=${units} />`;
const coinsIfAny = (units) => (units === "0" ? null : coins(units));

const Earnings = ({ totals }) => html`
  <${Fields} rows=${[
    ["Pay for work", coins(totals.pay)],
    ["Rewards of epochs", coins(totals.rewards)],
    ["Fees of the account", coins(totals.fees)],
    ["Earned less fees", html`<${Earned} totals=${totals} />`],
    ["Bond lost", coinsIfAny(totals.bond_lost)],
    ["Locked or lost in rounds", coinsIfAny(totals.round_bonds)],
    ["Learning rounds", count(totals.rounds)],
    ["Standing work", `${count(totals.standing_delivered)} delivered, ${count(totals.standing_missed)} missed`],
    ["Account", html`<${Id} page="account" id=${totals.address} />`],
  ]} />
`;
