// Checks the receipt of an answer against the chain: `compute/sdk/answer_checks.py`. The node is asked only for
// the proofs of records, so it sees neither the input nor the output.

import { ProvenState } from "./checker.js";
import { addressOf, formatAddress, hexToBytes } from "./codec.js";
import { markOf, proven } from "./marks.js";
import { plainFeatures } from "./model_files.js";
import { RULES, UncheckableReceipt, readReceipt } from "./receipts.js";
import { VIEWS } from "./views.js";

/**
 * {verdict, reasons}. The verdict is "malformed", "false", "foreign", "unproven" or "genuine". Only a genuine
 * receipt has more: {receipt, signer, record, task, agent, mark}, and `notes` on what could not be checked.
 */
export async function checkAnswer(light, text) {
  let read;
  try {
    read = readReceipt(light.shapes, text);
  } catch (fault) {
    if (fault instanceof UncheckableReceipt) return { verdict: "unproven", reasons: [fault.message] };
    return { verdict: "malformed", reasons: [`This page cannot read it: ${fault.message}.`] };
  }
  const { receipt, isWrapped, forgeries } = read;
  if (forgeries.length > 0) return { verdict: "false", reasons: forgeries };
  if (receipt.chain !== light.first.chain_id) {
    return { verdict: "foreign", reasons: [`Its signature and its hashes fit, but its model can only be checked on chain ${receipt.chain}.`] };
  }
  if ((receipt.claim.model ?? receipt.claim.task ?? receipt.claim.agent) === null) {
    return { verdict: "unproven", reasons: ["Its signature fits, but it names no model of the chain. “aios verify answer --model FOLDER” compares it with the folder of a study."] };
  }
  const found = { reasons: [], notes: isWrapped ? ["What stands around the receipt. Nobody has signed it, and it may say something else than the answer below. The command compares the two."] : [] };
  if (receipt.claim.version > 1 && receipt.claim.agent !== null) found.notes.push(`Whether this chain takes disputes of answers of version ${RULES[receipt.claim.version]}. The command checks that.`);
  if (receipt.claim.steps) found.notes.push("The agent's calls of tools and their results, which it has added to the question. It has signed these steps, but only the command checks that they follow from each other, and names the results that nothing proves.");
  const mark = await markOf(async () => {
    const state = new ProvenState(light, await light.latest());
    Object.assign(found, receipt.claim.base ? {} : await compareModel(state, receipt.claim, found), { agent: await compareAgent(state, receipt, found) });
    return proven(state.header.height);
  });
  if (found.reasons.length > 0) return { verdict: "false", reasons: found.reasons };
  if (mark.state !== "proven") return { verdict: "unproven", reasons: [mark.why] };
  return { verdict: "genuine", ...found, receipt, mark, signer: formatAddress(addressOf(hexToBytes(receipt.signer))) };
}

/** {record, task}; one of them can be null. */
async function compareModel(state, claim, { reasons, notes }) {
  const record = claim.model && await VIEWS["model.get"](state, { number: claim.model });
  const id = claim.model === null ? claim.task : record?.task ?? null;
  const task = id && await state.get("LearningTask", hexToBytes(id));
  if ((record ?? task) === null) {
    reasons.push(claim.model === null ? "The chain does not have its task." : `The chain has no model ${claim.model}.`);
    return {};
  }
  const hasWeights = record ? record.best === claim.weights : await hasSettled(state, task, claim.weights);
  if (!hasWeights || claim.task !== id) reasons.push("The weights are not those of the model that the receipt names.");
  const { features, model } = task?.spec ?? record;
  if (claim.features !== (features ?? plainFeatures(model))) {
    if (features !== null || claim.agent !== null) reasons.push("The features are not those of the model.");
    else notes.push("The features: the chain names none for this model.");
  }
  if (record && claim.height < record.height) reasons.push("The model did not exist at the height of the answer.");
  return { record, task };
}

async function hasSettled(state, task, weights) {
  for (let round = task.round; round >= 0; round -= 1) {
    if ((await VIEWS["learn.round"](state, { task: task.id, round }))?.aggregate === weights) return true;
  }
  return false;
}

/** The agent as it is now. Null if the receipt names none. */
async function compareAgent(state, { claim, signer, input }, { reasons, notes }) {
  if (claim.agent === null) return null;
  const readAt = (own) => VIEWS["agent.get"](own, { number: claim.agent });
  const agent = await readAt(state);
  const spec = agent?.record.spec;
  if (spec?.public_key !== signer || spec.name !== claim.name) {
    reasons.push(agent === null ? `The chain has no agent ${claim.agent}.` : `The signer is not agent ${claim.agent}.`);
    return null;
  }
  if (spec.brought || claim.base) {
    if (spec.brought?.id !== claim.base?.id || (claim.model ?? claim.task) !== null) reasons.push("This is not the model that the agent has registered.");
    if ("text_tokens" in input) notes.push("Whether the tokens fit the text. No bond covers that. The command checks it if you give the model's folder with --model.");
    return agent;
  }
  if (claim.model === null) {
    reasons.push("The receipt names no model, as that of a registered agent must.");
    return agent;
  }
  let then = agent;
  if (spec.channel !== null && agent.model !== claim.model && claim.height <= agent.height) {
    const { light } = state;
    // Nodes forget old states.
    then = await light.header(claim.height).then((header) => readAt(new ProvenState(light, header))).catch(() => undefined);
  }
  if (then === undefined) {
    const { promoted } = await VIEWS["gov.channel"](state, { name: spec.channel });
    const why = `This node cannot prove what dao/${spec.channel} had in block ${claim.height}.`;
    if (promoted.includes(claim.model)) notes.push(`The DAO has promoted this model, and another one since. ${why}`);
    else reasons.push(`The DAO has never promoted this model, or has taken it back. ${why}`);
  } else if (then === null) {
    reasons.push("The agent did not exist at the height of the answer.");
  } else if (then.model !== claim.model) {
    reasons.push(then.model === null ? "The agent had no model to answer with." : `The agent had to answer with model ${then.model}.`);
  }
  return agent;
}
