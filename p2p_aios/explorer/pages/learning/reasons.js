// Why a worker of a round was paid, or not, in a few words. `aios learn why` says it in sentences.

import { words } from "../../frame/format.js";
import { State } from "../../frame/parts.js";
import { html } from "../../frame/view.js";

/** By the code of the node: the words, and whether they are good or bad news. */
const REASONS = {
  earned: ["Made the model better", "good"],
  harmful: ["Made the model worse", "bad"],
  left_out: ["Left out, because it did harm", "bad"],
  no_gain: ["No effect on the loss", ""],
  no_change: ["Not part of the model", ""],
  repeats_earlier_work: ["Copied earlier work", "bad"],
  model_not_better: ["New model is not better", ""],
  repays_earlier_harm: ["Made up for earlier harm", ""],
  sum_hidden: ["Too few of its group stayed", ""],
  sum_garbage: ["Sum of its group was garbage", ""],
  update_uncommitted: ["Sent nothing", ""],
  seat_declined: ["Declined", ""],
  update_unrevealed: ["Never revealed", "bad"],
  blocks_full: ["Blocks were full", ""],
  update_unavailable: ["Could not be fetched", "bad"],
  update_malformed: ["Not an update", "bad"],
  update_misshapen: ["Wrong size", "bad"],
  update_non_finite: ["Contains NaN or infinity", "bad"],
  update_out_of_range: ["Values beyond the limit", "bad"],
  update_oversized: ["File too large", "bad"],
  update_duplicate: ["Copy of another update", "bad"],
  too_few_updates: ["Too few updates", ""],
  no_test_rows: ["No usable test data", ""],
  no_quorum: ["Validators did not agree", ""],
  task_unfit: ["Task cannot be used", ""],
  task_cancelled: ["Task was cancelled", ""],
  task_displaced: ["Task was displaced", ""],
};

/** A code of a newer node is shown as it is. */
const reasonOf = ({ reason }) => REASONS[reason] ?? [words(reason), ""];

/** While nothing is decided: how far the worker is. */
const progressOf = ({ update, has_committed: hasCommitted, mask }) => {
  if (update !== null) return mask ? "Sent with masks" : "Revealed";
  return hasCommitted ? "Committed" : mask?.keys ? "Trained" : "Training";
};

/** The cause that a worker gave. Nobody has checked its words. */
export const Refusal = ({ refusal: { code, detail } }) => html`<span class="breaks"><code>${code}</code> <bdi>${detail}</bdi></span>`;

export function Reason({ seat }) {
  if (seat.refusal) return html`<span><${State} name="Declined" /> <${Refusal} refusal=${seat.refusal} /></span>`;
  const [text, kind] = seat.reason === null ? [progressOf(seat), ""] : reasonOf(seat);
  return html`<${State} name=${text} kind=${kind} />`;
}

/** For a chart: "good" if the worker was paid, "bad" if its update was refused, harmful or copied. */
export const outcomeOf = (seat) => (
  seat.reason !== null && reasonOf(seat)[1] === "bad" ? "bad" : seat.paid === "0" ? "" : "good"
);
