// How good a model is: its metrics, and its learning curve. Tasks of version 1 have only a score.

import { count, loss, plural } from "../../frame/format.js";
import { Figure, Quote } from "../../frame/parts.js";
import { useModule } from "../../frame/reading.js";
import { html, useEffect, useState } from "../../frame/view.js";

const METRIC_ONE = 1e6;
const TITLES = new Map([["accuracy", "Accuracy"], ["auc", "AUC"], ["rmse", "RMSE"], ["r2", "R²"], ["mae", "MAE"], ["log_loss", "Log loss"], ["brier", "Brier score"], ["hit_rate_5", "Hit rate in the top 5"]]);
/** A metric is not shown beside the one that follows the model's decision rule. */
const SUCCESSORS = new Map([["accuracy", "decided_accuracy"], ["f1", "positive_f1"]]);

export const isRegression = (model) => model.objective === "regression";

export const headlineOf = (model) => (isRegression(model) ? "rmse" : "accuracy");

export const titleOf = (name) => TITLES.get(name) ?? name;

/** A metric of a round or a model, or null. With a threshold, the accuracy is the one at the threshold. */
export function metricOf({ score, metrics = [] }, name) {
  const find = (wanted) => metrics.find((each) => each.name === wanted);
  const metric = (name === "accuracy" && find("decided_accuracy")) || find(name);
  if (metric !== undefined) return metric.value / METRIC_ONE;
  return name === "accuracy" && score?.rows ? score.correct / score.rows : null;
}

export function figureOf(scored, name) {
  const value = metricOf(scored, name);
  if (value === null) return "–";
  if (["accuracy", "decided_accuracy", "hit_rate_5"].includes(name)) return `${(100 * value).toFixed(1)} %`;
  return Math.abs(value) >= 1_000 ? count(Math.round(value)) : value.toPrecision(4);
}

/** For tables in which both objectives stand below each other. */
export function resultOf(model, scored) {
  const figure = figureOf(scored, headlineOf(model));
  return isRegression(model) && figure !== "–" ? `RMSE ${figure}` : figure;
}

/** The features document, or null while it is not to be had. */
function useFeatures(cid) {
  const [found, setFound] = useState({});
  useEffect(() => {
    if (!cid) return;
    import("../../proof/model_files.js")
      .then((files) => files.makeFeatures(cid))
      .then((file) => setFound({ cid, features: JSON.parse(new TextDecoder().decode(file)) }), () => {});
  }, [cid]);
  return cid && found.cid === cid ? found.features : null;
}

/** [title, note] of the metrics that are about a class: `compute/export/metric_titles.py`. */
function classTitles(model, features) {
  const of = (name, otherwise) => (name ? html`Of <${Quote} text=${name} />` : `Of the ${otherwise} class`);
  const positive = of(features?.decision?.positive, "positive");
  return new Map([
    ["f1", ["F1", model && (model.layers.at(-1) > 2 ? "Mean of all classes" : of(features?.label.classes?.[1], "second"))]],
    ["decided_accuracy", ["Accuracy", `At the threshold ${features?.decision?.threshold ?? ""}`]],
    ["precision", ["Precision", positive]],
    ["recall", ["Recall", positive]],
    ["positive_f1", ["F1", positive]],
  ]);
}

/** A figure for each metric. `terms`: a task's specification or a model's record. `note` stands below the first one. */
export function Metrics({ scored, terms, note }) {
  const titles = classTitles(terms?.model, useFeatures(metricOf(scored, "f1") !== null && terms?.features));
  const names = scored.metrics?.length ? scored.metrics.map(({ name }) => name).filter((name) => name !== "loss") : ["accuracy"];
  const below = scored.score && [note, plural(scored.score.rows, "test row")].filter(Boolean).join(", ");
  return names.filter((name) => !names.includes(SUCCESSORS.get(name))).map((name, place) => {
    const [title, about] = titles.get(name) ?? [titleOf(name)];
    return html`<${Figure} key=${name} name=${title} value=${figureOf(scored, name)} note=${about ?? (place === 0 && below)} />`;
  });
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
