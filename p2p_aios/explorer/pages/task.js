// One learning task: how its model improves, and its rounds.

import { Outcomes } from "../frame/charts.js";
import { accuracy, amount, count, loss, plural, words } from "../frame/format.js";
import { Amount, Answer, Card, Command, Fields, Figure, Figures, Height, Id, Page, Plain, State, Table } from "../frame/parts.js";
import { onRound, useRead } from "../frame/reading.js";
import { to } from "../frame/router.js";
import { html, useEffect, useState } from "../frame/view.js";
import { DatasetName } from "./documents.js";
import { nameOf, Phases, roundsDone } from "./learning.js";
import { outcomeOf } from "./reasons.js";
import { total } from "./round.js";

/** Rounds that are read: the last ones of a long task. */
const ROUNDS_SHOWN = 100;
/** Workers that are shown of a crowd: those who earned most, and those whose updates were worst. */
const BEST_SHOWN = 40;
const WORST_SHOWN = 10;

export function TaskPage({ path: [id = ""] }) {
  const found = useRead("learn.get", { id }, onRound);
  return html`<${Answer} of=${found}>${(task) => html`<${Task} task=${task} />`}<//>`;
}

function Task({ task }) {
  const { specification: asked, score } = task;
  const first = Math.max(0, task.round - ROUNDS_SHOWN + 1);
  const found = useRead("learn.rounds", { task: task.id, first }, onRound);
  return html`
    <${Page} kind="Learning task" title=${nameOf(asked)} id=${task.id}>
      <${Figures}>
        <${Figure} name="Accuracy" value=${accuracy(score)} note=${score && `${count(score.correct)} of ${plural(score.rows, "test row")}`} />
        <${Figure} name="Loss" value=${score ? loss(score).toFixed(3) : "–"} note="Mean of a test row" />
        <${Figure} name="Rounds done" value=${roundsDone(task)} unit=${`of ${asked.rounds}`}
          note=${task.is_finished ? "Finished" : html`<${Phases} phase=${task.phase} />`} />
        <${Figure} name="Budget left" value=${html`<${Amount} units=${task.remaining} decimals=${2} />`}
          note=${html`Of <${Amount} units=${asked.budget} decimals=${2} />`} />
      <//>
      <${Answer} of=${found}>${(rounds) => html`
        <${Card} title="Progress"><${Progress} rounds=${rounds} /><//>
        <${Card} title="Workers" note=${first > 0 ? `in the last ${ROUNDS_SHOWN} rounds` : "in all rounds"}>
          <${Table} label="Workers" rows=${ends(incomesOf(rounds))} columns=${WORKERS} keyOf=${(each) => each.worker} />
          <p class="note">A bar above the line shows a payment. One below it shows an update that was refused, harmful or copied.</p>
        <//>
        <${Card} title="Rounds" note=${first > 0 && `the last ${ROUNDS_SHOWN}`}>
          <${Table} isNarrow label="Rounds" rows=${[...rounds].reverse()} columns=${COLUMNS} keyOf=${(each) => each.round} />
        <//>
      `}<//>
      ${score && html`
        <${Card} title="Use the model" mark=${null}>
          <p>This saves the best and the last weights in a folder that works without a node.</p>
          <${Command} text=${`aios model export ${task.id} -o model`} />
        <//>
      `}
      <${Card} title="Terms"><${Terms} task=${task} /><//>
    <//>
  `;
}

function Progress({ rounds }) {
  const [Curves, setCurves] = useState(null);
  // The library for curves is large; no other page needs it.
  useEffect(() => {
    import("../frame/curves.js").then((module) => setCurves(() => module.Curves));
  }, []);
  const scored = rounds.filter((each) => each.score?.rows);
  if (scored.length === 0) return html`<p class="empty">No round is settled yet.</p>`;
  return Curves && html`<${Curves}
    rounds=${scored.map((each) => each.round)}
    accuracy=${scored.map(({ score }) => (100 * score.correct) / score.rows)}
    loss=${scored.map(({ score }) => loss(score))}
  />`;
}

const Terms = ({ task: { specification: asked, submitter, model } }) => html`
  <${Fields} rows=${[
    ["Submitted by", html`<${Id} page="account" id=${submitter} />`],
    ["Latest model", html`<${Plain} id=${model} />`],
    ["First model", html`<${Plain} id=${asked.base} />`],
    ["Test rows", asked.test_shard === null
      ? `Secret, from ${plural(asked.examiners.length, "examiner")}`
      : "Public, so workers can train on them"],
    ["Test data", asked.test_shard && html`<${Plain} id=${asked.test_shard} />`],
    ["Scores", asked.model.kind === "torch" ? "Not replayable: a PyTorch module has no exact scores" : null],
    ["Workers in a round", `${asked.updates_min} to ${asked.seats}`],
    ["Data", asked.data && html`
      <ul class="flat">${asked.data.datasets.map((id) => html`<li key=${id}><${DatasetName} id=${id} /></li>`)}</ul>
    `],
    ["Purpose", asked.data && words(asked.data.purpose)],
    ["Aggregation", described(asked.aggregation)],
    ["Training in a round", `${asked.plan.epochs === 1 ? "1 pass" : `${asked.plan.epochs} passes`}, batches of ${asked.plan.batch}${asked.momentum ? `, momentum ${asked.momentum / 1e9}` : ""}`],
    ["Bond of each worker", html`<${Amount} units=${asked.bond} />`],
  ]} />
`;

/** A rule, with what happens to the updates before, and what it withstands. */
const described = ({ rule, preparations, hostile }) => [
  words(rule),
  preparations.length ? ` after ${preparations.map(words).join(" and ").toLowerCase()}` : "",
  hostile > 0 ? `, against ${plural(hostile, "hostile worker")}` : "",
].join("");

/** For each worker: what it earned in all, and its seat in each round. The best come first. */
function incomesOf(rounds) {
  const workers = new Map();
  rounds.forEach((round, index) => round.seats.forEach((seat) => {
    const found = workers.get(seat.worker) ?? { worker: seat.worker, paid: 0n, seats: rounds.map(() => null) };
    found.paid += BigInt(seat.paid);
    found.seats[index] = { ...seat, round: round.round };
    workers.set(seat.worker, found);
  }));
  const most = Number([...workers.values()].flatMap(({ seats }) => seats)
    .reduce((best, seat) => (seat && BigInt(seat.paid) > best ? BigInt(seat.paid) : best), 1n));
  return [...workers.values()]
    .map((each) => ({ ...each, marks: each.seats.map((seat) => seat && markOf(seat, most)) }))
    .sort((one, other) => Number(other.paid - one.paid) || bad(one) - bad(other));
}

const ends = (incomes) => (
  incomes.length <= BEST_SHOWN + WORST_SHOWN
    ? incomes
    : [...incomes.slice(0, BEST_SHOWN), ...incomes.slice(-WORST_SHOWN)]
);

const markOf = (seat, most) => ({
  outcome: outcomeOf(seat),
  size: Number(seat.paid) / most,
  title: `Round ${seat.round}: ${amount(seat.paid, 4)} AIOS, ${words(seat.reason ?? "open")}`,
});

const bad = ({ marks }) => marks.filter((mark) => mark?.outcome === "bad").length;

/** Honest workers have a bad round now and then. */
const isMostlyBad = (income) => 2 * bad(income) > income.marks.filter(Boolean).length;

const WORKERS = [
  ["Worker", ({ worker }) => html`<${Id} page="account" id=${worker} />`],
  ["By round", (income) => html`<${Outcomes} marks=${income.marks} label=${`Bad updates: ${bad(income)}`} />`],
  ["Bad updates", (income) => (bad(income) === 0 ? "–" : html`<${State} name=${count(bad(income))} kind=${isMostlyBad(income) ? "bad" : ""} />`)],
  ["Paid", ({ paid }) => html`<${Amount} units=${paid} decimals=${4} />`, "number"],
];

const accepted = ({ seats }) => seats.filter((each) => each.verdict === "accepted").length;

const COLUMNS = [
  ["Round", ({ task, round }) => html`<a class="number" href=${to("round", task, round)}>${round}</a>`],
  ["State", ({ phase, code }) => html`<${State} name=${phase} /> ${code && html`<code>${code}</code>`}`],
  ["Accuracy", ({ score }) => accuracy(score), "number"],
  ["Accepted", (round) => `${accepted(round)} of ${round.seats.length}`, "number"],
  ["Paid", (round) => html`<${Amount} units=${total(round)} decimals=${4} />`, "number minor"],
  ["Closed", ({ closed }) => html`<${Height} height=${closed} />`, "number minor"],
];
