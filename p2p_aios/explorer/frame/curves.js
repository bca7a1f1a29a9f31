// Accuracy or RMSE, and loss, over the rounds of a task.

import { axisIn, Lines } from "./lines.js";
import { html } from "./view.js";

/** Between the marks below the curves: there are no half rounds. */
export const ROUND_STEPS = [1, 2, 5, 10, 20, 50, 100];

/** `rounds`, `results` (RMSE, or accuracy in percent) and `loss` are lists of the same length. */
export const Curves = ({ rounds, results, loss, isRegression }) => html`
  <${Lines} data=${[rounds, results, loss]} describe=${(colour) => describe(colour, isRegression)}
    label=${`${isRegression ? "RMSE" : "Accuracy"} and loss by round`} />
`;

/** A line through one or two rounds is hardly seen. */
export const points = { show: (plot) => plot.data[0].length < 3, size: 7 };

function describe(colour, isRegression) {
  const text = (value) => (isRegression ? value.toPrecision(4) : `${value.toFixed(1)} %`);
  const axis = axisIn(colour);
  return {
    scales: { x: { time: false }, result: isRegression ? {} : { range: [0, 100] } },
    cursor: { points: { size: 7 } },
    axes: [
      { ...axis, incrs: ROUND_STEPS },
      { ...axis, scale: "result", values: (_, ticks) => ticks.map((each) => (isRegression ? String(each) : `${each} %`)) },
      { ...axis, scale: "loss", side: 1, grid: { show: false } },
    ],
    series: [
      { label: "Round" },
      { label: isRegression ? "RMSE" : "Accuracy", scale: "result", stroke: colour("accent"), width: 2, points, value: (_, v) => (v == null ? "–" : text(v)) },
      { label: "Loss", scale: "loss", stroke: colour("second"), width: 2, dash: [4, 4], points, value: (_, v) => v?.toFixed(3) ?? "–" },
    ],
  };
}
