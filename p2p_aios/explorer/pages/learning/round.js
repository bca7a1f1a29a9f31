// One round of a learning task: what each worker's update was worth, and why some were refused.

import { Deviation } from "../../frame/charts.js";
import { count, loss, words } from "../../frame/format.js";
import { Amount, Answer, Card, Command, Figure, Figures, Height, Id, Page, State, Table } from "../../frame/parts.js";
import { onRound, useRead } from "../../frame/reading.js";
import { to } from "../../frame/router.js";
import { html } from "../../frame/view.js";
import { Phases } from "./learning.js";
import { Metrics } from "./metrics.js";
import { Reason } from "./reasons.js";

export function RoundPage({ path: [task = "", number = "0"] }) {
  const found = useRead("learn.round", { task, round: Number(number) }, onRound);
  const terms = useRead("learn.get", { id: task }).value?.specification;
  return html`<${Answer} of=${found}>${(round) => html`<${Round} round=${round} terms=${terms} />`}<//>`;
}

const Round = ({ round, terms }) => html`
  <${Page} kind=${html`<a href=${to("task", round.task)}>Learning task</a>`} title=${`Round ${round.round}`}>
    <${Figures}>
      <${Figure} name="State" value=${html`<${State} name=${round.phase} />`}
        note=${round.code ? html`<code>${round.code}</code>` : html`<${Phases} phase=${round.phase} />`} />
      ${round.score && html`<${Metrics} scored=${round} terms=${terms} note=${`Loss ${loss(round.score).toFixed(3)}`} />`}
      ${round.step && html`<${Figure} name="Masked sums seen" value=${sumsOf(round)} note=${stepOf(round)} />`}
      <${Figure} name="Paid" value=${html`<${Amount} units=${total(round)} decimals=${4} />`} note="For the value of the updates" />
      <${Figure} name="Blocks" value=${html`<${Height} height=${round.opened} />`}
        note=${round.closed === null ? html`This phase ends at ${count(round.deadline)}` : html`Closed at <${Height} height=${round.closed} />`} />
    <//>
    <${Card} title="Workers" note=${count(round.seats.length)}>
      <${Table} label="Workers" rows=${byImpact(round.seats)} columns=${columnsFor(round.seats)} keyOf=${(each) => each.worker} />
      <p class="note">The impact is in units of the mean loss of a row. Its bar begins at 0, and an update that helps points to the right.</p>
      ${round.step && html`
        <p class="note">Only the sum of each group is valued. Its members share the impact by their weights, and harm makes no debt.</p>
      `}
    <//>
    <${Card} title="Validators that repeated the calculation" note=${count(round.members.length)}>
      <${Table} label="Validators" rows=${round.members} columns=${MEMBERS} keyOf=${(each) => each.validator} />
    <//>
    ${round.phase === "settled" && html`
      <${Card} title="Repeat it yourself" mark=${null}>
        <${Command} text=${`aios learn why ${round.task} --round ${round.round} --recompute`} />
        <${Command} text=${`aios verify round --task ${round.task} --round ${round.round}`} />
      <//>
    `}
  <//>
`;

/** What all workers of a round have earned, as a decimal text of units. */
export const total = ({ seats }) => String(seats.reduce((sum, { paid }) => sum + BigInt(paid), 0n));

/** Of how many groups of a masked round the sum was seen. */
export function sumsOf({ seats }) {
  const groups = (some) => new Set(some.map(({ mask }) => mask.group)).size;
  return `${groups(seats.filter(({ mask }) => mask.seed !== null))} of ${groups(seats)}`;
}

const STEPS = {
  keys: "workers train and publish keys",
  shares: "workers share their seeds",
  input: "workers send masked updates",
  unmask: "workers unmask their sums",
  sums: "validators value the sums",
};

const stepOf = ({ phase, step }) => (
  phase === "settled" ? "One for each group" : `${phase === "voided" ? "Ended at the step in which" : "Now"} ${STEPS[step]}`
);

/** Best first. Nothing is sorted until the round is settled. */
const byImpact = (seats) => [...seats].sort((one, other) => (
  (other.impact ?? -Infinity) - (one.impact ?? -Infinity) || 0
));

const yes = (has) => (has ? "Yes" : "–");

const MEMBERS = [
  ["Validator", ({ validator }) => html`<${Id} page="account" id=${validator} />`],
  ["Inspected the updates", ({ has_inspected: has }) => yes(has)],
  ["Sealed a result", ({ has_sealed: has }) => yes(has)],
  ["Published it", ({ has_attested: has }) => yes(has)],
];

/** The value of an update is a difference of the mean loss, with 32 fractional bits. */
const columnsFor = (seats) => {
  const impacts = seats.map(({ impact }) => impact ?? 0);
  const [least, most] = [Math.min(0, ...impacts), Math.max(0, ...impacts)];
  return [
    ["Worker", ({ worker }) => html`<${Id} page="account" id=${worker} />`],
    ...(seats.some(({ mask }) => mask) ? [["Group", ({ mask }) => mask.group]] : []),
    ["Update", (seat) => html`<${Reason} seat=${seat} />`],
    ["Impact", ({ impact }) => (impact === null ? "–" : html`
      <span class="impact">
        <${Deviation} value=${impact} least=${least} most=${most} />
        <span>${(impact / 2 ** 32).toFixed(5).replace("-", "−")}</span>
      </span>
    `), "number"],
    ["Paid", ({ paid }) => html`<${Amount} units=${paid} decimals=${4} />`, "number"],
    ["Bond", ({ bond }) => (bond === "none" ? "–" : bond === "lost" ? html`<${State} name=${bond} kind="bad" />` : words(bond))],
  ];
};
