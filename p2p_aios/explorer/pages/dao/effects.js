// What a proposal does, in plain words as in `cli/gov/words.py`, and whether it would still do that.

import { CallData, WithContract } from "../../frame/call_data.js";
import { DAO_ADDRESS, parameterText } from "../../frame/dao.js";
import { Amount, Answer, Card, Fields, Id, Quote, State } from "../../frame/parts.js";
import { useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { Value } from "../../frame/values.js";
import { html } from "../../frame/view.js";
import { ChannelName, Gate, ModelName } from "./channels.js";

/** A dry run costs the node more than other reads. */
const TRIAL_MS = 15_000;

const account = (id) => html`<${Id} page="account" id=${id} />`;
/** With its whole address: somebody could make another one with the same ends. */
const payee = (id) => html`<a href=${to("account", id)}><code>${id}</code></a>`;
const contract = (id) => html`<${Id} page="contract" id=${id} />`;
const coins = (units) => html`<${Amount} units=${units} />`;
const named = (name) => html`<${ChannelName} name=${name} />`;
const model = (number) => html`<${ModelName} number=${number} />`;
const gate = (terms) => html`<${Gate} ...${terms} />`;

/** By the type of the effect. */
const SENTENCES = {
  ParameterChanged: ({ name, before, after }) => html`
    <code>${name}</code> changes from ${parameterText(name, before)} to ${parameterText(name, after)}, from the next epoch on.
  `,
  TreasurySpent: ({ recipient, amount }) => html`
    The treasury pays ${coins(amount)} ${recipient === DAO_ADDRESS ? "to the address of the DAO" : html`to ${payee(recipient)}`}.
  `,
  GateChanged: ({ channel, before, after }) => (before === null
    ? html`The channel ${named(channel)} opens. Its gate is ${gate(after)}.`
    : html`The gate of ${named(channel)} changes from ${gate(before)} to ${gate(after)}.`),
  ModelPromoted: ({ channel, before, after, gate: passed, policies }) => html`
    The DAO promotes ${model(after)} in ${named(channel)}${before !== null && html`, in place of ${model(before)}`}.${" "}
    It passes ${gate({ ...passed, policies: [...passed.policies, ...policies] })}.
  `,
  ModelRolledBack: ({ channel, before, after }) => html`${named(channel)} is rolled back from ${model(before)} to ${model(after)}.`,
  ModelRetired: ({ channel, model: retired, after }) => html`
    The DAO retires ${model(retired)} from ${named(channel)} for ever. The channel then has ${model(after)}.
  `,
  TaskStopped: ({ task, submitter }) => html`The task <${Id} page="task" id=${task} /> of ${account(submitter)} is cancelled.`,
  DaoCalled: ({ call, earlier }) => html`
    The DAO calls <${Quote} text=${call.method} /> of ${contract(call.contract)}${call.value !== "0" && html`, with ${coins(call.value)}`}.${" "}
    This is its call number ${earlier + 1} there.
  `,
  Transferred: ({ sender, recipient, amount }) => html`In the next call, ${coins(amount)} go from ${account(sender)} to ${account(recipient)}.`,
  ContractEmitted: (event) => html`In the next call, ${contract(event.contract)} reports the event <${Quote} text=${event.name} />.`,
};
const PARTS = [["arguments", "Arguments"], ["output", "Result"], ["data", "Data"]];

export const Effects = ({ effects }) => html`
  <ol class="records worded">${effects.map((effect, place) => html`
    <li key=${place}>
      ${Object.hasOwn(SENTENCES, effect.type) ? html`<p>${SENTENCES[effect.type](effect)}</p>` : html`<${Value} value=${effect} />`}
      <${Bytes} record=${{ ...effect, ...effect.call }} />
    </li>
  `)}</ol>
`;

function Bytes({ record }) {
  const rows = PARTS.filter(([part]) => record[part]).map(([part, title]) => [title, html`<${CallData} record=${record} part=${part} />`]);
  return rows.length > 0 && html`<${WithContract} address=${record.contract}><${Fields} rows=${rows} /><//>`;
}

function onTrialTime(refresh) {
  const timer = setInterval(refresh, TRIAL_MS);
  return () => clearInterval(timer);
}

export function Trial({ proposal: { changes, effects } }) {
  const found = useRead("gov.try", { changes }, onTrialTime);
  return html`
    <${Card} title="Dry run" note="the word of this node">
      <${Answer} of=${found}>${(trial) => html`
        <${Finding} ...${trial} isSame=${JSON.stringify(trial.effects) === JSON.stringify(effects)} />
        <p class="note">Your browser cannot repeat a dry run. The chain executes a proposal only if its effects are still the same.</p>
      `}<//>
    <//>
  `;
}

function Finding({ refusal, effects, isSame }) {
  if (refusal) return html`<p class="breaks"><${State} name="would_fail" kind="bad" /> <${Quote} text=${refusal.message} /> <code>${refusal.code}</code></p>`;
  if (isSame) return html`<p><${State} name="same_effects" kind="good" /> It would still do exactly this.</p>`;
  return html`
    <p><${State} name="other_effects" kind="bad" /> It would fail, because its changes would now mean this:</p>
    <${Effects} effects=${effects} />
  `;
}
