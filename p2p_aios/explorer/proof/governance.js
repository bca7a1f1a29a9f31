// The answers about the DAO, calculated from proven records as in `views.js`: `p2p_aios/ledger/governance`.
// `gov.try` is not among them, because the page runs no contracts.

import { ALL_POWER, unitOf } from "../frame/dao.js";
import { bytesToHex, concatBytes, eightBytes, hexToBytes, parseAddress, sha256, utf8ToBytes } from "./codec.js";
import { getNewest, PAGE_MAX } from "./lists.js";
import { smallest } from "./shapes.js";
import { statePath } from "./trie.js";

const NO_DAO = { total: "", proposals: 0, scheduled: [] };
/** `ledger/shares/units.py`. */
const REBASE_HALVINGS = 48;
const REBASE_EPOCHS = REBASE_HALVINGS * 4032;

export const GOVERNANCE_VIEWS = {
  "gov.status": viewDao,
  "gov.proposal": async (state, { number }) => {
    const proposal = await state.get("ProposalRecord", eightBytes(number));
    return proposal && viewProposal(state, proposal);
  },
  "gov.proposals": async (state, asked) => {
    const proposals = await getNewest(state, "ProposalRecord", (await getDao(state)).proposals, asked);
    const views = await Promise.all(proposals.map((each) => viewProposal(state, each)));
    return views.map((view) => ({ ...view.proposal, ...view.poll, state: view.state }));
  },
  "gov.votes": viewVotes,
  "gov.power": viewPower,
  "gov.channel": (state, { name }) => getChannel(state, name),
};

const getDao = async (state) => await state.get("Dao") ?? NO_DAO;

export const getChannel = (state, name) => state.get("ModelChannel", sha256(utf8ToBytes(name)));

async function viewDao(state) {
  const editions = (await state.get("ActiveChapters")).active.map(({ edition }) => edition);
  if (!editions.some(({ chapter }) => chapter === "governance")) return null;
  const [{ proposals, scheduled }, { treasury }, index, params] = await Promise.all([
    getDao(state), state.get("Supply"), state.get("ChannelIndex"), state.light.params(),
  ]);
  const parameters = editions.flatMap((edition) => readParameters(state.light.shapes, edition, params)).map(([name, value]) => ({
    name,
    unit: unitOf(name),
    value: smallest(BigInt(value)),
    coming: scheduled.find((change) => change.name === name)?.value ?? null,
  }));
  return { treasury, proposals, parameters, channels: await Promise.all((index?.names ?? []).map((name) => getChannel(state, name))) };
}

/** [name, value] of all that the DAO can set in an edition. params: of the genesis. */
function readParameters(shapes, { chapter, parameters }, params) {
  const { kind, defaults } = shapes.governed[chapter] ?? {};
  if (kind === undefined) return [];
  const source = parameters === "" ? defaults ?? params : shapes.decode(kind, hexToBytes(parameters));
  if (chapter !== "scores") return shapes.types[kind].fields.map(([name]) => [name, source[name]]);
  return Object.values(shapes.types.Kind.words).flatMap((work, place) => (
    Object.entries(source.contributions[place]).map(([part, value]) => [`${part}.${work}`, value])
  ));
}

async function viewProposal(state, proposal) {
  const poll = await state.get("Poll", eightBytes(proposal.number));
  const { height } = state.header;
  const from = poll.deadline + poll.terms.timelock_blocks + 1;
  const until = from + poll.terms.grace_blocks - 1;
  return { proposal, poll, state: stateAt(poll, height + 1, from, until), ready_from: from, ready_until: until, height };
}

function stateAt({ executed, is_cancelled: isCancelled, start, deadline, yes, no, abstain, terms }, height, from, until) {
  if (executed !== null) return "executed";
  if (isCancelled) return "cancelled";
  if (height <= deadline) return height < start ? "pending" : "active";
  if (yes + abstain < terms.quorum || yes <= no) return "defeated";
  if (height < from) return "queued";
  return height <= until ? "ready" : "expired";
}

async function viewVotes(state, { number, before = null, limit = PAGE_MAX }) {
  const poll = await state.get("Poll", eightBytes(number));
  if (poll === null) return null;
  const getVote = (voter) => state.get("PollVote", concatBytes(parseAddress(voter), eightBytes(number)));
  let voter = before === null ? poll.last_voter : (await getVote(before))?.previous ?? null;
  const votes = [];
  while (voter !== null && votes.length < limit) {
    votes.push(await getVote(voter));
    voter = votes.at(-1).previous;
  }
  return votes;
}

async function viewPower(state, { address }) {
  const [{ total }, voter, own] = await Promise.all([getDao(state), state.get("Voter", parseAddress(address)), ownInfluence(state, address)]);
  const [delegate, received] = [voter?.delegate ?? null, fromHex(voter?.received ?? "")];
  const shareOf = (influence) => Math.min(ALL_POWER, Number((influence * BigInt(ALL_POWER)) / (fromHex(total) || 1n)));
  return { own: shareOf(own), delegate, received: shareOf(received), power: shareOf(received + (delegate === null ? own : 0n)) };
}

const fromHex = (digits) => BigInt(`0x0${digits}`);

/** In the units of epoch 0. During a rebase, the participants up to the cursor have larger units already. */
async function ownInfluence(state, address) {
  const [record, units] = await Promise.all([state.get("Contribution", parseAddress(address)), state.get("InfluenceUnits")]);
  const { base = 0, cursor = null } = units ?? {};
  const pathOf = (each) => bytesToHex(statePath(concatBytes(hexToBytes(state.tables.Contribution), parseAddress(each))));
  const isAhead = cursor !== null && pathOf(address) <= pathOf(cursor);
  return BigInt(record?.influence ?? 0) << BigInt((Math.floor(base / REBASE_EPOCHS) + isAhead) * REBASE_HALVINGS);
}
