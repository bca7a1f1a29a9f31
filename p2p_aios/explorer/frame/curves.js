// Accuracy or RMSE, and loss, over the rounds of a task.

import { axisIn, Lines } from "./lines.js";
import { html } from "./view.js";

/** Between the marks below the curves: there are no half rounds. */
export const ROUND_STEPS = [1, 2, 5, 10, 20, 50, 100];
/** For a single round, uPlot would show a hundred. */
export const ROUND_SCALE = { time: false, range: (_, first, last) => [first, Math.max(last, first + 1)] };

/** `rounds`, `results` (RMSE, or accuracy in percent) and `loss` are lists of the same length. */
export const Curves = ({ rounds, results, loss, isRegression }) => html`
  <${Lines} data=${[rounds, results, loss]} describe=${(colour) => describe(colour, isRegression)}
    label=${`${isRegression ? "RMSE" : "Accuracy"} and loss by round`} />
`;

/** A line through one or two rounds is hardly seen. */
export const points = { show: (plot) => plot.data[0].length < 3, size: 7 };

function describe(colour, isRegression) {
  const text = (value) => (isRegression ? value.toPrecision(4) : `${value.toFixed(1)} %`);
  return {
    scales: { x: ROUND_SCALE, result: isRegression ? {} : { range: [0, 100] } },
    cursor: { points: { size: 7 } },
    axes: [
      { ...axisIn(colour, "Round"), size: 30, incrs: ROUND_STEPS },
      { ...axisIn(colour, isRegression ? "RMSE, in the unit of the label" : "Accuracy, %"), scale: "result" },
      { ...axisIn(colour, "Mean loss of a row"), scale: "loss", side: 1, grid: { show: false } },
    ],
    series: [
      { label: "Round" },
      { label: isRegression ? "RMSE" : "Accuracy", scale: "result", stroke: colour("accent"), width: 2, points, value: (_, v) => (v == null ? "–" : text(v)) },
      { label: "Loss", scale: "loss", stroke: colour("second"), width: 2, dash: [4, 4], points, value: (_, v) => v?.toFixed(3) ?? "–" },
    ],
  };
}
