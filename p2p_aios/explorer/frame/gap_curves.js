// The gaps between the groups of each sensitive column, over the rounds of a task.

import { makeReport } from "../proof/fairness.js";
import { points, ROUND_SCALE, ROUND_STEPS } from "./curves.js";
import { millionths } from "./format.js";
import { axisIn, Lines } from "./lines.js";
import { html, useMemo } from "./view.js";

/** [field of a column, label, colour, dashes] */
const GAPS = [["parity_difference", "Parity gap", "accent", []], ["equalized_odds_difference", "Odds gap", "second", [4, 4]]];
/** Each gap has a line for each of these. */
const ENDS = ["value", "high", "low"];

/** `rounds` all have tallies, which never change. */
export function GapCurves({ terms, objective, rounds }) {
  const numbers = rounds.map(({ round }) => round);
  const reports = useMemo(() => rounds.map(({ tallies }) => makeReport(terms, objective, tallies)), [numbers.join()]);
  return html`<div class="grid">${terms.columns.map(({ name }, place) => {
    const lines = GAPS.flatMap(([gap]) => ENDS.map((end) => reports.map(({ columns }) => columns[place][gap]?.[end] ?? null)));
    return html`
      <div key=${place}>
        <h3>${name}</h3>
        ${lines[0].some((value) => value !== null)
          ? html`<${Lines} data=${[numbers, ...lines]} describe=${describe} label=${`Gaps of ${name} by round`} />`
          : html`<p class="empty">No two groups have enough rows to compare them.</p>`}
      </div>
    `;
  })}</div>`;
}

function describe(colour) {
  const bound = { class: "unlisted", width: 0, points: { show: false } };
  const value = (plot, gap, line, round) => (
    gap == null ? "unknown" : `${millionths(gap)} (${millionths(plot.data[line + 2][round])}–${millionths(plot.data[line + 1][round])})`
  );
  return {
    scales: { x: ROUND_SCALE, y: { range: (_, __, most) => [0, 1.1 * most] } },
    cursor: { points: { show: false } },
    axes: [
      { ...axisIn(colour, "Round"), size: 30, incrs: ROUND_STEPS },
      { ...axisIn(colour, "Gap between rates, 0 to 1"), values: (_, ticks) => ticks.map((tick) => String(tick / 1e6)) },
    ],
    series: [
      { label: "Round" },
      ...GAPS.flatMap(([, label, ink, dash]) => [{ label, stroke: colour(ink), width: 2, dash, points, value }, bound, bound]),
    ],
    bands: GAPS.map(([, , ink], k) => ({ series: [3 * k + 2, 3 * k + 3], fill: `color-mix(in srgb, ${colour(ink)} 15%, transparent)` })),
  };
}
