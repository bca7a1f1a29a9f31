// A fairness report: F of eq. (9), the rates of each group, and the gaps. The words are those of
// `compute/fairness/words.py`. Figures are in millionths.

import { Interval } from "../../frame/charts.js";
import { allMillionths, count, millionths, plural } from "../../frame/format.js";
import { Answer, Card, Fields, Table } from "../../frame/parts.js";
import { Mark } from "../../frame/provenance.js";
import { useModule, useRead } from "../../frame/reading.js";
import { html } from "../../frame/view.js";
import { isRegression } from "../learning/metrics.js";

const ONE = 1e6;
const RATES = [
  ["selection_rate", "Selected"], ["true_positive_rate", "True positive rate"],
  ["false_positive_rate", "False positive rate"], ["error", "Error"],
];
/** [field of a column, title, meaning] */
const GAPS = [
  ["parity_difference", "Parity gap", "The highest selection rate minus the lowest one"],
  ["equalized_odds_difference", "Odds gap", "The larger gap of the true and of the false positive rates"],
  ["error_difference", "Error gap", "The highest error minus the lowest one"],
];
/** The figures that a standard can limit. */
export const LIMITS = [...GAPS, ["f_normalised", "F per row", "The mean distance from the ideal decision"]];

export const selectionOf = (spec, positive) => (isRegression(spec) ? `${positive} or more` : `The class ${positive}`);

export const mitigationOf = ({ mitigation }) => [
  mitigation?.weights.length > 0 && "Reweighing",
  mitigation?.penalty > 0 && `Penalty ${mitigation.penalty / 1e9}`,
].filter(Boolean).join(" and ") || "None";

/** What the panel has counted for a model whose task has named sensitive columns. */
export function ModelFairness({ record: { number, task } }) {
  const found = useRead("fairness.report", { number });
  const { value: trained, mark } = useRead("learn.get", { id: task });
  const mitigation = trained && html`${mitigationOf(trained.specification.plan)}<${Mark} mark=${mark} />`;
  return html`<${Answer} of=${found}>${(report) => html`
    <${Report} report=${report} note="on the test rows that its own task has chosen" more=${[["Mitigation", mitigation]]} />
  `}<//>`;
}

/** `more`: further rows of its first card. `limits`: those of a standard. */
export const Report = ({ report, note, more = [], limits = {} }) => html`
  <${Card} title="Fairness" note=${note}>
    <${Fields} rows=${[
      ["Rows", count(report.rows)],
      ["Counts as selected", selectionOf(report, report.positive)],
      ["F", rawOf(report)],
      ["F per row", html`<${Estimate} figure=${report.f_normalised} most=${errorScale(report, limits)} limit=${limits.f_normalised} />`],
      ...more,
    ]} />
    <p class="note">
      F adds up how far each decision is from the ideal one. A dot shows a figure, and its bar the 95 % confidence
      interval. Each line runs from 0 to 1${isRegression(report) && `, or for errors to ${millionths(errorScale(report, limits))}`}.
      ${" "}A group needs ${plural(report.group_rows_min, "row")} to be compared.
    </p>
  <//>
  ${report.columns.map((column, place) => html`<${Column} key=${place} column=${column} report=${report} limits=${limits} />`)}
`;

function rawOf(report) {
  if (report.f_raw === null) return "Too large to record";
  return isRegression(report) ? millionths(report.f_raw) : `${plural(Math.floor(report.f_raw / ONE), "decision")} other than the ideal`;
}

/** The errors of a regression have the unit of its label. All other figures are shares. */
function errorScale(report, limits) {
  if (!isRegression(report)) return ONE;
  const errors = report.columns.flatMap((column) => [column.error_difference, ...column.groups.map(({ error }) => error)]);
  return Math.max(1, limits.f_normalised ?? 0, limits.error_difference ?? 0, ...[report.f_normalised, ...errors].map((error) => error?.high ?? 0));
}

function Column({ column, report, limits }) {
  const mostOf = (field) => (field.startsWith("error") ? errorScale(report, limits) : ONE);
  const columns = [
    ["Group", (group) => html`<span class="breaks">${group.name}${!group.is_compared && html` <small>not compared</small>`}</span>`],
    ["Rows", ({ rows }) => count(rows), "number"],
    ...RATES.map(([rate, title]) => [title, (group) => (
      group.selection_rate === null
        ? html`<span class="muted">Too few rows</span>`
        : html`<${Estimate} figure=${group[rate]} most=${mostOf(rate)} />`
    )]),
  ];
  return html`
    <${Card} title=${`Groups by ${column.name}`}>
      <${Table} label=${`Groups by ${column.name}`} rows=${column.groups} columns=${columns} keyOf=${({ name }) => name} />
      <dl class="gaps">${GAPS.map(([gap, title, meaning]) => html`
        <div key=${gap}>
          <dt>${title}</dt>
          <dd><${Estimate} figure=${column[gap]} most=${mostOf(gap)} limit=${limits[gap]} /></dd>
          <dd class="note">${meaning}</dd>
        </div>
      `)}</dl>
    <//>
  `;
}

const Estimate = ({ figure, most, limit = null }) => (
  figure === null ? html`<span class="muted">Unknown</span>` : html`
    <span class="estimate">
      <span>${millionths(figure.value)} <small>${millionths(figure.low)}–${millionths(figure.high)}</small></span>
      <${Interval} ...${figure} most=${most} limit=${limit} />
      ${limit !== null && html`<small>${figure.high > limit ? "May exceed" : "Within"} the limit of ${allMillionths(limit)}</small>`}
    </span>
  `
);

/** `asked`: the specification of a task with sensitive columns. */
export function GapsByRound({ asked, rounds }) {
  const curves = useModule(() => import("../../frame/gap_curves.js"));
  const counted = rounds.filter(({ tallies }) => tallies.length > 0);
  return html`
    <${Card} title="Gaps between groups" note="with their 95 % confidence intervals">
      ${counted.length === 0
        ? html`<p class="empty">No round is settled yet.</p>`
        : curves && html`<${curves.GapCurves} terms=${asked.fairness} objective=${asked.model.objective} rounds=${counted} />`}
    <//>
  `;
}
