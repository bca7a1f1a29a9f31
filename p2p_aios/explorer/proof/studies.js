// The answers about studies, calculated from proven records as in `views.js`: `p2p_aios/ledger/studies/queries.py`.

import { concatBytes, eightBytes, hexToBytes, parseAddress } from "./codec.js";
import { count, newestFirst } from "./lists.js";

const STEPS_MAX = 256;

export const STUDY_VIEWS = {
  "study.get": async (state, { id }) => {
    const [record, agreement] = await Promise.all([getStudy(state, id), state.get("StudyAgreement", hexToBytes(id))]);
    if (record === null) return null;
    const isAwaited = (place) => (record.status === "joining" ? agreement.joins[place] === null : isDue(record, place));
    const model = (await state.get("StudyCount", hexToBytes(id)))?.count ?? null;
    return { record, agreement, model, awaited: record.sites.filter((_, place) => record.ended === null && isAwaited(place)) };
  },
  "study.list": async (state, asked) => {
    const name = asked.account ? parseAddress(asked.account) : new Uint8Array();
    return Promise.all(newestFirst((await state.get("StudyCount", name))?.count, asked).map(async (number) => {
      const { id } = await state.get("ListedStudy", concatBytes(name, eightBytes(number)));
      return { number, record: await getStudy(state, id) };
    }));
  },
  "study.site": (state, { address }) => state.get("SiteOffer", parseAddress(address)),
  "study.tables": async (state, { address }) => {
    const [site, presence] = await Promise.all(["SiteDescription", "SitePresence"].map((name) => state.get(name, parseAddress(address))));
    return site && { ...site, presence };
  },
  "study.steps": async (state, { id, first = 0 }) => {
    const record = await getStudy(state, id);
    const getStep = (step) => state.get("StudyStep", concatBytes(hexToBytes(id), eightBytes(step).slice(-2)));
    return record && Promise.all(count(first, Math.min(record.step, first + STEPS_MAX)).map(getStep));
  },
};

/** Whether the open step waits for a site: `list_awaited` in `closing.py`. */
function isDue({ messages, absent, role, notes }, place) {
  const isBack = role === "roll_call" && ["returned", "needs_state"].includes(notes[place]?.purpose);
  return messages[place] === null && (role === "opens_round" || isBack || !absent.includes(place));
}

const getStudy = (state, id) => state.get("StudyRecord", hexToBytes(id));
