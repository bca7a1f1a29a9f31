// How good a model is: its metrics, and its learning curve. Tasks of version 1 have only a score.

import { count, loss, plural } from "../../frame/format.js";
import { Figure } from "../../frame/parts.js";
import { useModule } from "../../frame/reading.js";
import { html } from "../../frame/view.js";

const METRIC_ONE = 1e6;
const TITLES = new Map([["accuracy", "Accuracy"], ["auc", "AUC"], ["f1", "F1"], ["rmse", "RMSE"], ["r2", "R²"], ["hit_rate_5", "Hit rate in the top 5"]]);

export const isRegression = (model) => model.objective === "regression";

export const headlineOf = (model) => (isRegression(model) ? "rmse" : "accuracy");

export const titleOf = (name) => TITLES.get(name) ?? name;

/** A metric of a round or a model, or null. */
export function metricOf({ score, metrics = [] }, name) {
  const metric = metrics.find((each) => each.name === name);
  if (metric !== undefined) return metric.value / METRIC_ONE;
  return name === "accuracy" && score?.rows ? score.correct / score.rows : null;
}

export function figureOf(scored, name) {
  const value = metricOf(scored, name);
  if (value === null) return "–";
  if (name === "accuracy" || name === "hit_rate_5") return `${(100 * value).toFixed(1)} %`;
  return Math.abs(value) >= 1_000 ? count(Math.round(value)) : value.toPrecision(4);
}

/** For tables in which both objectives stand below each other. */
export function resultOf(model, scored) {
  const figure = figureOf(scored, headlineOf(model));
  return isRegression(model) && figure !== "–" ? `RMSE ${figure}` : figure;
}

/** A figure for each metric. `note` stands below the first one. */
export function Metrics({ scored, note }) {
  const names = scored.metrics?.length ? scored.metrics.map(({ name }) => name).filter((name) => name !== "loss") : ["accuracy"];
  const below = scored.score && [note, plural(scored.score.rows, "test row")].filter(Boolean).join(", ");
  return names.map((name, place) => html`<${Figure} key=${name} name=${titleOf(name)} value=${figureOf(scored, name)} note=${place === 0 && below} />`);
}

export function Progress({ model, rounds }) {
  const Curves = useModule(() => import("../../frame/curves.js"))?.Curves;
  const scored = rounds.filter((each) => each.score?.rows);
  if (scored.length === 0) return html`<p class="empty">No round is settled yet.</p>`;
  return Curves && html`<${Curves} isRegression=${isRegression(model)}
    rounds=${scored.map((each) => each.round)}
    results=${scored.map((each) => (isRegression(model) ? metricOf(each, "rmse") : 100 * metricOf(each, "accuracy")))}
    loss=${scored.map(({ score }) => loss(score))}
  />`;
}
