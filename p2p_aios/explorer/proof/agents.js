// The answers about agents, calculated from proven records as in `views.js`: `p2p_aios/ledger/agents/queries.py`.

import { concatBytes, eightBytes, hexToBytes, parseAddress, sha256, utf8ToBytes } from "./codec.js";
import { getChannel } from "./governance.js";
import { getNewest } from "./lists.js";

export const AGENT_VIEWS = {
  "agent.get": (state, { number }) => getAgent(state, number),
  "agent.find": async (state, { owner, name }) => {
    const pointer = await state.get("AgentPointer", sha256(concatBytes(parseAddress(owner), utf8ToBytes(name))));
    return pointer && getAgent(state, pointer.number);
  },
  "agent.list": async (state, asked) => {
    const records = await getNewest(state, "AgentRecord", (await state.get("AgentIndex"))?.agents, asked);
    return Promise.all(records.map((record) => viewAgent(state, record)));
  },
  "agent.deposit": (state, { agent, payer }) => state.get("Deposit", concatBytes(eightBytes(agent), parseAddress(payer))),
  "agent.dispute": (state, { id }) => state.get("Dispute", hexToBytes(id)),
};

async function getAgent(state, number) {
  const record = await state.get("AgentRecord", eightBytes(number));
  return record && viewAgent(state, record);
}

async function viewAgent(state, record) {
  const [{ height }, { spec }] = [state.header, record];
  const model = spec.channel === null ? spec.model : (await getChannel(state, spec.channel)).promoted.at(-1) ?? null;
  return { record, status: statusAt(record, height), model, height };
}

function statusAt({ lost, free, alive_until: until }, height) {
  if (lost !== null) return "slashed";
  if (free !== null) return "retired";
  return height <= until ? "alive" : "dead";
}
