// Confidential parts: who can read them, and how their buyer's check or a dispute has ended.

import { plural } from "../../frame/format.js";
import { REFUNDS } from "../../frame/happenings.js";
import { Card, Fields, State } from "../../frame/parts.js";
import { html } from "../../frame/view.js";

/** By `CheckStage`: the state, and a sentence. */
const STAGES = {
  checking: ["buyer_checks", "It waits for the buyer's check"],
  demanded: ["demanded", "Validators fetch the encrypted output for the buyer"],
  served: ["buyer_checks", "Validators did not find the output withheld. It waits for the buyer's check"],
  accused: ["disputed", "Validators repeat a row that the buyer says is wrong"],
};
/** By the code of a paid part. */
const UNCHECKED = {
  not_checked: ["paid_at_timeout", "The buyer's time to check ran out, so the chain paid it"],
  not_audited: ["paid_unchecked", "Its dispute had no verdict, so the chain paid it"],
};

/** Of an answer of `job.get`. */
export function describeCheck({ state, check, code }) {
  if (check) return `${STAGES[check.stage][1]}, until block ${check.until}`;
  if (state === "refunded") return REFUNDS[code] && `Refunded: ${REFUNDS[code]}`;
  if (state !== "settled") return "The buyer checks it after its delivery";
  return UNCHECKED[code]?.[1] ?? "Paid by the buyer, or after a dispute that the worker won";
}

const noted = (name, kind, note) => html`<div><${State} name=${name} kind=${kind} /><div class="note">${note}</div></div>`;

/** Of an entry of `job.history`. Null where a public part would look the same. */
export function showCheck({ confidential: { stage, code }, refund, closed_ms: closed }) {
  if (refund) return REFUNDS[refund] ? noted("refunded", "bad", REFUNDS[refund]) : null;
  if (!closed) return stage && html`<${State} name=${STAGES[stage][0]} />`;
  if (stage === "accused") return code ? noted(UNCHECKED[code][0], "", "its dispute had no verdict") : noted("paid", "good", "the disputed row was right");
  return code ? html`<${State} name=${UNCHECKED[code][0]} />` : html`<${State} name="paid_by_buyer" kind="good" />`;
}

export const PUBLIC_READERS = "Everybody who can read this network";

const TRAINING_READERS = [
  ["A worker", "All rows with their labels, and the model. Anybody can become a worker, or on a private network any member with that role."],
  ["Validators", "Only if the buyer disputes a state: all rows with their labels, and the model."],
];

/** Whether the parts of this engine are those of a confidential training. */
export const isTraining = (engine) => engine?.name === "train/recipe";

/** `shown`: the rows that share a key. A batch does not know it. */
export function Readers({ shown, engine }) {
  const rows = shown === 1 ? "one row" : shown ? `up to ${plural(shown, "row")}` : "one row, or one group of up to 64 cheap rows,";
  const others = isTraining(engine) ? TRAINING_READERS : [
    ["A worker", "The rows and results of its parts, and the model. Anybody can become a worker, or on a private network any member with that role."],
    ["Validators", `Only if the buyer disputes a result: ${rows} with the results, and the model. Also the lengths of the part's other rows and results.`],
  ];
  return html`
    <${Card} title="Who can read what" mark=${null}>
      <${Fields} rows=${[
        ["The buyer", "Everything. If a node has ordered for somebody, its operator too."],
        ...others,
        ["Everybody else", "No rows, results or private weights. Accounts, task, pretrained model, prices, times and sizes are public."],
      ]} />
    <//>
  `;
}

/** The number of each job among those of the same part that were not refunded, by id. Single ones have none. */
export function numberCopies(jobs) {
  const kept = jobs.filter(({ confidential, refund }) => confidential && !refund);
  return new Map(kept.map((job) => {
    const copies = kept.filter(({ part }) => part.number === job.part.number);
    return [job.id, copies.length > 1 ? copies.indexOf(job) + 1 : null];
  }));
}
