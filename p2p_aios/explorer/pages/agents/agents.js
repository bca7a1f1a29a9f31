// Agents: the list, one agent, and the dispute of one of its answers.

import { amount, count, words } from "../../frame/format.js";
import { usePages } from "../../frame/paging.js";
import { Amount, Answer, Card, Command, Fields, Figure, Figures, Height, Id, Page, Plain, State, Table } from "../../frame/parts.js";
import { onBlock, useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html } from "../../frame/view.js";
import { ChannelName, ModelName } from "../dao/channels.js";

const PAGES = { cursor: "before", placeOf: ({ record }) => record.number, rows: 25 };
/** By the status of a dispute: [its colour, its meaning]. */
const OUTCOMES = {
  open: ["", "The validators calculate the answer again."],
  upheld: ["bad", "The answer was false: the validators have calculated another one."],
  dismissed: ["good", "The answer was right: the validators have calculated the same one."],
  expired: ["", "The validators have not agreed in time, so nobody was found wrong."],
};

/** The same for the trial of a model that an agent has brought. */
const TRIALS = {
  open: ["", "The validators fetch and load the model. So long, the bond does not count."],
  upheld: ["bad", "The validators have refused the model. The agent has ended, and its bond went back."],
  dismissed: ["good", "The validators have loaded the model, so the bond counts."],
  expired: ["bad", "Too few validators have loaded the model in time. The agent has ended, and its bond went back."],
};

export const broughtName = ({ spec }) => `Its own (${spec.engine.name.split("/")[1]})`;

export const AgentState = ({ status }) => html`<${State} name=${status} kind=${{ alive: "good", dead: "bad", slashed: "bad" }[status]} />`;

/** Anybody can give an agent any name, so its number stands beside it. */
export const AgentLink = ({ record: { number, spec } }) => html`<a class="breaks" href=${to("agent", number)}>${spec.name} (${number})</a>`;

/** No rule checks where it leads, so it is no link. */
const Endpoint = ({ spec }) => html`<code class="breaks">${spec.listing.endpoint}</code>`;

const Channel = ({ name }) => html`<a class="breaks" href=${to("dao")}><${ChannelName} name=${name} /></a>`;

const COLUMNS = [
  ["Agent", AgentLink],
  ["Status", AgentState],
  ["Kind", ({ record }) => words(record.spec.listing.kind)],
  ["Owner", ({ record }) => html`<${Id} page="account" id=${record.owner} />`],
  ["Model", ({ record: { spec } }) => (
    spec.brought ? broughtName(spec.brought) :
    spec.channel === null ? html`<a class="unbroken" href=${to("model", spec.model)}>Model ${spec.model}</a>` : html`<${Channel} name=${spec.channel} />`
  )],
  ["Price", ({ record }) => amount(record.spec.price), "number"],
  ["Bond", ({ record }) => amount(record.bond), "number"],
  ["Endpoint", ({ record }) => Endpoint(record)],
];

export function AgentsPage() {
  const { value: rules } = useRead("chapter.list", {}, onBlock);
  const isAbsent = rules?.active.every(({ edition }) => edition.chapter !== "agents");
  return html`
    <${Page} title="Agents">
      ${isAbsent
        ? html`<p>This chain has no agents. Its <a class="in-text" href=${to("rules")}>rules in force</a> do not include the chapter <code>agents</code>.</p>`
        : html`<${Agents} />`}
      <${Card} title="Check an answer" mark=${null}>
        <p>Each answer of an agent has a signed receipt. <a class="in-text" href=${to("receipt")}>Check a receipt</a> in your browser, and follow it back to the data.</p>
      <//>
      ${!isAbsent && html`
        <${Card} title="Register an agent" mark=${null}>
          <p>An agent answers with a model of the chain, or with an ONNX model of its own. One false answer costs it its bond.</p>
          <${Command} text="aios agent register intents --price 0.01 --bond 100" />
          <${Command} text="aios agent serve intents" />
        <//>
      `}
    <//>
  `;
}

function Agents() {
  const { found, isFirst, turns } = usePages("agent.list", {}, PAGES);
  return html`
    <${Card} title="Registered agents" note="the newest first, amounts in AIOS">
      <${Answer} of=${found}>${(agents) => html`
        <${Table} label="Agents" rows=${agents} columns=${COLUMNS} keyOf=${PAGES.placeOf}
          empty=${isFirst ? "Nobody has registered an agent yet." : "There is nothing older."} />
        ${turns(agents)}
      `}<//>
    <//>
  `;
}

export function AgentPage({ path: [number = ""] }) {
  const found = useRead("agent.get", { number: Number(number) }, onBlock);
  return html`<${Answer} of=${found}>${(agent) => html`<${Agent} ...${agent} />`}<//>`;
}

const Agent = ({ record, record: { number, spec }, status, model, height }) => html`
  <${Page} kind=${`Agent number ${number}`} title=${spec.name}>
    <${Figures}>
      <${Figure} name="Status" value=${html`<${AgentState} status=${status} />`} note=${explain(status, record, height)} />
      <${Figure} name="Price" value=${amount(spec.price)} unit="AIOS" note="For one call" />
      <${Figure} name="Bond" value=${amount(record.bond)} unit="AIOS" note=${bondNote(record)} />
    <//>
    <${Card} title="Entry">
      <${Fields} rows=${[
        ["Kind", words(spec.listing.kind)],
        ["Owner", html`<${Id} page="account" id=${record.owner} />`],
        ["Follows", spec.channel && html`<${Channel} name=${spec.channel} />`],
        ["Answers with", spec.brought ? broughtName(spec.brought) : html`<${ModelName} number=${model} />`],
        ["Model id", spec.brought && html`<${Plain} id=${spec.brought.id} />`],
        ["Trial of the model", record.trial && html`<${Id} page="dispute" id=${record.trial} />`],
        ["Endpoint", html`<${Endpoint} spec=${spec} />`],
        ["Signs with", html`<${Plain} id=${spec.public_key} />`],
        ["Registered in block", html`<${Height} height=${record.registered} />`],
        ["Open disputes", count(record.disputes)],
        ["Lost dispute", record.lost && html`<${Id} page="dispute" id=${record.lost} />`],
      ]} />
      <p class="note">The kind and the endpoint are the owner's word. No rule checks them.</p>
      ${spec.brought && record.bond !== "0" && html`<p class="note">If the hub turns a text into tokens, the bond covers the answer to those tokens, not that they fit the text.</p>`}
    <//>
    ${status === "alive" && html`
      <${Card} title="Ask it" mark=${null}>
        ${spec.price !== "0" && html`<${Command} text=${`aios agent deposit ${number} 5`} />`}
        <${Command} text=${`aios agent ask ${number} MESSAGE --receipt answer.json`} />
        <p>Then <a class="in-text" href=${to("receipt")}>check the receipt</a>.</p>
      <//>
    `}
  <//>
`;

function explain(status, { alive_until: until, free, bond }, height) {
  if (status === "alive") return `Renewed until block ${count(until)}`;
  if (status === "dead") return `Not renewed since block ${count(until)}. It can come back`;
  if (status === "slashed") return "It has signed a false answer";
  return bond !== "0" && height <= free ? `Its answers can be disputed until block ${count(free)}` : "Its owner has ended it";
}

function bondNote({ bond, spec, lost, free, trial }) {
  if (trial) return html`<${Amount} units=${spec.bond} /> count once the validators have loaded its model`;
  if (spec.bond === "0") return "A false answer costs it nothing";
  if (bond === "0") return html`<${Amount} units=${spec.bond} /> ${lost === null ? "came back" : "were lost"}`;
  return free === null ? "One false answer loses it" : "Its owner has not taken it back yet";
}

export function DisputePage({ path: [id = ""] }) {
  const found = useRead("agent.dispute", { id }, onBlock);
  return html`<${Answer} of=${found}>${(dispute) => html`<${Dispute} ...${dispute} />`}<//>`;
}

function Dispute({ id, agent, challenger, model, brought, is_trial: isTrial, output, status, jury: { price, jurors } }) {
  const [kind, meaning] = (isTrial ? TRIALS : OUTCOMES)[status];
  const countOf = (field) => count(jurors.filter((juror) => juror[field] !== null).length);
  return html`
    <${Page} kind="Dispute" title=${`${isTrial ? "The model" : "An answer"} of agent ${agent}`} id=${id}>
      <${Card} title="State"><p><${State} name=${status} kind=${kind} /> ${meaning}</p><//>
      <${Card} title="Dispute">
        <${Fields} rows=${[
          ["Agent", html`<a href=${to("agent", agent)}>Agent ${agent}</a>`],
          [brought ? "Model id" : "Repeated with", brought ? html`<${Plain} id=${brought} />` : model === null ? "Nothing: the receipt names a model that its channel never had" : html`<${ModelName} number=${model} />`],
          [isTrial ? "Registration" : "Question and receipt", html`<${Id} page="transaction" id=${id} />`],
          ["Hash of the signed output", isTrial ? null : html`<${Plain} id=${output} />`],
          [isTrial ? "Owner" : "Challenger", html`<${Id} page="account" id=${challenger} />`],
          ["It has paid", html`<${Amount} units=${price} />`],
          ["Findings of validators", `${countOf("seal")} sealed, ${countOf("answer")} published`],
        ]} />
      <//>
    <//>
  `;
}
