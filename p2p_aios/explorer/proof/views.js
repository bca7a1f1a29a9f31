// What the reads of the ledger answer, calculated from proven records: `p2p_aios/ledger/*/queries.py`.
//
// `state` is a `ProvenState`, and `asked` has the parameters of the read. Who asks for something that does
// not exist gets null. A view may have more fields than the answer: only what both have is compared. What
// the answer alone has is marked as reported: the state does not have it, or its rules change often. A wrong
// rule here would accuse an honest node.

import { AGENT_VIEWS } from "./agents.js";
import { bytesToHex, concatBytes, eightBytes, hexToBytes, parseAddress, parseCid, sha256, utf8ToBytes } from "./codec.js";
import { findObjections, makeReport } from "./fairness.js";
import { GOVERNANCE_VIEWS } from "./governance.js";
import { count, getNewest, PAGE_MAX } from "./lists.js";
import { STUDY_VIEWS } from "./studies.js";
import { viewSupply } from "./supply.js";

const LISTING_MAX = 4096;
const LINEAGE_MAX = 256;
/** Between the last vote for an edition and its first block. */
const NOTICE_EPOCHS = 2;
const TRAINING_SEATS = 2;
const NO_BASES = { ids: [], owners: [], parameters_max: 0 };

export const VIEWS = {
  "account.get": async (state, { address }) => {
    const account = await state.get("Account", parseAddress(address));
    const { height } = await state.get("ChainState");
    return { address, balance: account?.balance ?? "0", nonce: account?.nonce ?? 0, height };
  },
  "supply.get": viewSupply,
  "supply.history": async (state) => (await state.get("SupplyHistory"))?.steps ?? [],
  "chapter.list": viewChapters,
  "committee.get": (state, { epoch }) => state.get("Committee", eightBytes(epoch ?? state.epoch)),
  "validator.list": async (state, asked) => {
    const committee = await state.get("Committee", eightBytes(state.epoch));
    const { addresses } = await state.get("ValidatorIndex");
    const found = await getPage(state, "Validator", addresses, parseAddress, asked, LISTING_MAX);
    return found.map((each) => viewValidator(each, committee?.members ?? []));
  },
  "worker.list": async (state, asked) => {
    const { places } = await state.get("WorkerIndex");
    const addresses = places.map((each) => each.address);
    const [workers, absences] = await Promise.all([getPage(state, "Worker", addresses, parseAddress, asked, LISTING_MAX), state.get("AbsentWorkers")]);
    return Promise.all(workers.map((worker) => viewWorker(state, worker, absences)));
  },
  "job.get": async (state, { id }) => viewJob(state, await state.get("ComputeJob", hexToBytes(id))),
  "job.list": async (state, { after, limit = PAGE_MAX }) => {
    const [{ waiting, assigned, standing }, { fresh, open }] = await Promise.all([state.get("JobIndex"), state.get("AuditIndex")]);
    const dues = [...waiting, ...assigned, ...standing, ...open.filter(({ offer }) => offer !== "0")];
    const holders = (await state.get("PartHolders"))?.workers ?? [];
    const held = await Promise.all(holders.map((address) => state.get("ConfidentialWorker", parseAddress(address))));
    const ids = [...fresh, ...held.flatMap(({ parts }) => parts), ...dues.map(({ id }) => id)].filter((id) => id > (after ?? "")).sort();
    const jobs = [];
    while (jobs.length < limit && ids.length > 0) {
      const next = await getPage(state, "ComputeJob", ids.splice(0, limit - jobs.length), hexToBytes, {}, limit);
      jobs.push(...next.filter(({ status }) => status !== "settled"));
    }
    return Promise.all(jobs.map((job) => viewJob(state, job)));
  },
  "training.get": (state, { id }) => state.get("TrainingJob", hexToBytes(id)),
  "training.progress": viewProgress,
  "training.list": async (state, asked) => {
    const ids = (await state.get("TrainingIndex"))?.open ?? [];
    return getPage(state, "TrainingJob", ids.toSorted(), hexToBytes, asked, PAGE_MAX);
  },
  "training.parts": async (state, { id, first = 0, limit = PAGE_MAX }) => {
    const passed = (await state.get("TrainingJob", hexToBytes(id)))?.part ?? 0;
    const getPart = (_, index) => state.get("PassedPart", concatBytes(hexToBytes(id), eightBytes(first + index).slice(-2)));
    return Promise.all(Array.from({ length: Math.min(limit, passed - first) }, getPart));
  },
  "storage.providers": async (state, asked) => {
    const { active, leaving } = await state.get("ProviderIndex");
    const addresses = [...active.map(({ address }) => address), ...leaving].sort((one, other) => (hexOf(one) < hexOf(other) ? -1 : 1));
    return (await getPage(state, "Provider", addresses, parseAddress, asked, PAGE_MAX)).map(viewProvider);
  },
  "storage.provider": async (state, { address }) => viewProvider(await state.get("Provider", parseAddress(address))),
  "storage.holdings": viewHoldings,
  "storage.deal": async (state, { id }) => viewDeal(await state.get("Deal", hexToBytes(id))),
  "storage.recent": async (state) => viewDeals(state, (await state.get("RecentDeals"))?.ids ?? []),
  "storage.deals": viewOwnedDeals,
  "storage.searching": viewSearching,
  "storage.grants": async (state, { owner, file }) => {
    const held = await state.get("FileDeal", concatBytes(parseAddress(owner), parseCid(file)));
    const found = held && await state.get("FileGrants", hexToBytes(held.deal));
    return found ? { deal: held.deal, ...found } : { deal: null, given: [], passed: [] };
  },
  "data.get": (state, { id }) => state.get("DatasetRecord", hexToBytes(id)),
  "data.checkers": async (state, { id }) => (await state.get("CardCheck", hexToBytes(id)))?.checkers ?? [],
  "data.list": viewDatasets,
  "data.lineage": viewLineage,
  "data.trainings": viewTrainings,
  "learn.budget": (state, { worker }) => state.get("BudgetRecord", parseAddress(worker)),
  "learn.offer": (state, { id }) => state.get("RowOffer", hexToBytes(id)),
  "learn.get": async (state, { id }) => viewTask(state, await state.get("LearningTask", hexToBytes(id))),
  "learn.list": async (state, asked) => {
    const { open, recent } = await state.get("TaskIndex");
    const ids = [...open.map((each) => each.id), ...recent].sort();
    const tasks = await getPage(state, "LearningTask", ids, hexToBytes, asked, PAGE_MAX);
    return Promise.all(tasks.map((each) => viewTask(state, each)));
  },
  "learn.round": async (state, { task, round }) => viewRound(await getRound(state, task, round)),
  "learn.rounds": async (state, { task: id, first = 0, limit = PAGE_MAX }) => {
    const task = await state.get("LearningTask", hexToBytes(id));
    if (task === null) return null;
    const numbers = count(first, Math.min(first + limit, task.round + 1));
    const rounds = await Promise.all(numbers.map((each) => getRound(state, id, each)));
    return rounds.filter((each) => each !== null).map(viewRound);
  },
  "model.bases": async (state) => {
    const { members } = await state.get("Committee", eightBytes(state.epoch));
    return Promise.all(members.map((member) => viewStatements(state, member)));
  },
  "model.get": (state, { number }) => getModel(state, number),
  "model.find": async (state, { owner, name, version = null }) => {
    const key = sha256(concatBytes(parseAddress(owner), eightBytes(version ?? 0), utf8ToBytes(name)));
    const pointer = await state.get("ModelPointer", key);
    return pointer && getModel(state, pointer.number);
  },
  "model.list": async (state, asked) => getNewest(state, "ModelRecord", (await state.get("ModelPointer"))?.number, asked),
  "fairness.report": async (state, { number }) => {
    const record = await getModel(state, number);
    return record?.fairness ? makeReport(record.fairness, record.model.objective, record.tallies) : null;
  },
  "fairness.standard": (state, { number }) => state.get("Standard", eightBytes(number)),
  "fairness.standards": async (state, asked) => getNewest(state, "Standard", (await state.get("FairnessIndex"))?.standards, asked),
  "fairness.verdict": viewVerdict,
  "contract.get": (state, { address }) => getContract(state, address),
  "contract.list": async (state, asked) => {
    const newest = await state.get("ContractPointer");
    const pointers = await getNewest(state, "ContractPointer", newest && (await getContract(state, newest.address)).number, asked);
    return Promise.all(pointers.map(({ address }) => getContract(state, address)));
  },
  "contract.code": (state, { code }) => state.get("ContractCode", hexToBytes(code)),
  "contract.value": async (state, { address, key }) => (
    await state.get("ContractValue", concatBytes(parseAddress(address), sha256(hexToBytes(key)))) ?? { value: "" }
  ),
  ...GOVERNANCE_VIEWS,
  ...AGENT_VIEWS,
  ...STUDY_VIEWS,
};

const hexOf = (address) => bytesToHex(parseAddress(address));

/** The records of one page. `ids` ascend by their bytes, which are the keys. */
function getPage(state, kind, ids, toKey, { after = null, limit }, most) {
  const order = (id) => bytesToHex(toKey(id));
  const first = after === null ? 0 : ids.filter((id) => order(id) <= order(after)).length;
  return Promise.all(ids.slice(first, first + (limit ?? most)).map((id) => state.get(kind, toKey(id))));
}

const getRound = (state, task, number) => (
  state.get("LearningRound", concatBytes(hexToBytes(task), eightBytes(number)))
);

const getModel = (state, number) => state.get("ModelRecord", eightBytes(number));

const getContract = (state, address) => state.get("ContractRecord", parseAddress(address));

async function viewChapters(state) {
  const { active, coming } = await state.get("ActiveChapters");
  const epoch = state.epochOf(state.header.height + 1);
  const { members } = await state.get("Committee", eightBytes(epoch));
  const votes = await Promise.all(members.map(async ({ address }) => {
    const vote = await state.get("AdoptChapter", parseAddress(address));
    return vote && { validator: address, ...vote };
  }));
  return {
    active,
    coming,
    votes: votes.filter((each) => each !== null),
    epoch_min: epoch + NOTICE_EPOCHS,
  };
}

function viewValidator(validator, members) {
  const seat = members.findIndex((each) => each.address === validator.address);
  return {
    ...validator,
    seat: seat < 0 ? null : seat,
    weight: seat < 0 ? 0 : members[seat].weight,
    blocks: validator.proposed,
  };
}

async function viewStatements(state, { address, weight }) {
  const [accepted, listed] = await Promise.all(["BasesStatement", "EnginesStatement"].map((kind) => state.get(kind, parseAddress(address))));
  return { validator: address, weight, bases: accepted?.bases ?? NO_BASES, engines: listed?.engines ?? [], brought_mib: listed?.brought_mib ?? 0 };
}

async function viewWorker(state, worker, absences) {
  const absent = absences?.workers.find(({ address }) => address === worker.address);
  const claims = worker.bases || worker.kinds.includes("batch") ? await state.get("WorkerClaims", parseAddress(worker.address)) : null;
  const ofBatches = (kind) => (worker.kinds.includes("batch") ? state.get(kind, parseAddress(worker.address)) : null);
  const [terms, confidential] = await Promise.all(["WorkerTerms", "ConfidentialWorker"].map(ofBatches));
  return {
    ...worker,
    is_retired: worker.kinds.length === 0,
    condition: absent?.condition ?? (absences === null && worker.missed > 0 ? "silent" : "ready"),
    absent_since: absent?.since ?? null,
    models: claims?.models ?? [],
    machines: claims?.machines ?? 0,
    cores: claims?.cores ?? 0,
    arithmetic: claims?.arithmetic ?? 1,
    engines: terms?.engines ?? [],
    price_min: terms?.price_min ?? "0",
    brought_mib: terms?.brought_mib ?? 0,
    contact: confidential?.is_offered ? confidential.contact : null,
  };
}

const getDeclined = async (state, id) => (await state.get("JobDeclines", hexToBytes(id)))?.declined ?? [];

const viewJob = async (state, job) => job && {
  ...job,
  specification: job.order,
  state: job.status,
  deadline: job.status === "assigned" ? job.deadline : null,
  declined: job.nonce > 0 || job.status === "refunded" ? await getDeclined(state, job.id) : [],
  check: job.status === "delivered" ? await state.get("PartCheck", hexToBytes(job.id)) : null,
};

/** Without `until`, which depends on the version of the rules. */
async function viewProgress(state, { id }) {
  const [training, absences, declined] = await Promise.all([state.get("TrainingJob", hexToBytes(id)), state.get("AbsentWorkers"), getDeclined(state, id)]);
  if (training === null) return null;
  const seats = training.seats.map((seat) => {
    const absent = absences?.workers.find(({ address }) => address === seat.worker);
    return { ...seat, has_sealed: seat.seal !== null, condition: absent?.condition ?? "ready", absent_since: absent?.since ?? null };
  });
  return { part: training.part, waits_for: findWait(training), seats, declined };
}

function findWait({ status, seats }) {
  if (status === "passed" || status === "refunded") return null;
  if (status === "revealed" || status === "auditing") return "audit";
  if (seats.length < TRAINING_SEATS) return "workers";
  if (status === "sealed") return "reveal";
  return seats.some(({ deadline, seal }) => deadline !== null && seal === null) ? "seals" : "room";
}

const viewTask = async (state, task) => task && {
  ...task,
  specification: task.spec,
  phase: (await getRound(state, task.id, task.round))?.phase ?? "open",
  is_finished: task.status === "finished",
  remaining: task.escrow,
};

function viewRound(round) {
  if (round === null) return null;
  const { number, seats, members, settled, deadline, phase } = round;
  const isClosed = phase === "settled" || phase === "voided";
  const accepted = seats.filter(({ verdict }) => verdict === "accepted");
  return {
    ...round,
    round: number,
    seats: seats.map((seat) => ({
      ...seat,
      has_committed: seat.commitment !== null,
      impact: settled?.impacts[accepted.indexOf(seat)] ?? null,
    })),
    deadline: isClosed ? null : deadline,
    members: members.map((each) => ({ ...each, has_sealed: each.seal !== null })),
    aggregate: settled?.aggregate ?? null,
    score: settled?.score ?? null,
    reference: settled?.reference ?? null,
    closed: isClosed ? deadline : null,
    metrics: settled?.metrics ?? [],
    tallies: settled?.tallies ?? [],
  };
}

async function viewVerdict(state, { model, standard }) {
  const pointer = await state.get("AuditPointer", concatBytes(eightBytes(model), eightBytes(standard)));
  if (pointer === null) return null;
  const audit = await state.get("FairnessAudit", hexToBytes(pointer.id));
  const verdict = { ...audit, audit: audit.id, report: null, objections: [] };
  if (audit.finding === null) return { ...verdict, status: audit.is_open ? "open" : "expired" };
  if (audit.finding.unfit !== null) return { ...verdict, status: "unfit" };
  const { spec } = await state.get("Standard", eightBytes(standard));
  const report = makeReport(spec.terms, spec.objective, audit.finding.tallies, spec.group_rows_min);
  const objections = findObjections(report, spec.limits);
  return { ...verdict, report, objections, status: objections.length > 0 ? "refused" : "passed" };
}

const viewProvider = (provider) => provider && {
  ...provider,
  owner: provider.offer.owner,
  room: provider.offer.room,
  price: provider.offer.price,
  income: provider.rate,
};

const viewDeal = (deal) => deal && {
  ...deal,
  stored: deal.columns.filter(({ holder }) => holder !== null).length,
  rate: String(BigInt(deal.columns.length) * (BigInt(deal.rate) + BigInt(deal.rate_surcharge))),
};

async function viewDeals(state, ids) {
  const deals = await Promise.all(ids.map((id) => state.get("Deal", hexToBytes(id))));
  return deals.filter((each) => each !== null).map(viewDeal);
}

async function viewOwnedDeals(state, { owner, after = 0, limit = PAGE_MAX }) {
  const deals = (await state.get("DealCount", parseAddress(owner)))?.deals ?? 0;
  const keys = count(after + 1, Math.min(after + limit, deals) + 1).map((slot) => placeKey(owner, slot));
  const places = await Promise.all(keys.map((each) => state.get("OwnedDeal", each)));
  return viewDeals(state, places.map(({ deal }) => deal));
}

/** Deals that need a provider wait in two queues: first files that have lost a part, then new files. */
async function viewSearching(state, { limit = PAGE_MAX }) {
  const found = [];
  for (const name of [new TextEncoder().encode("repair"), new Uint8Array()]) {
    const { first, end } = (await state.get("DealQueue", name)) ?? { first: 0, end: 0 };
    const places = count(first, Math.min(end, first + limit - found.length));
    const keys = places.map((each) => concatBytes(name, eightBytes(each)));
    const waiting = await Promise.all(keys.map((each) => state.get("Waiting", each)));
    found.push(...waiting.map(({ id }) => id));
  }
  return viewDeals(state, found);
}

const placeKey = (address, slot) => concatBytes(parseAddress(address), eightBytes(slot));

async function viewHoldings(state, { provider: address, after = 0, limit = PAGE_MAX }) {
  const provider = await state.get("Provider", parseAddress(address));
  const slots = count(after + 1, Math.min(after + limit, provider?.columns ?? 0) + 1);
  return Promise.all(slots.map(async (slot) => {
    const held = await state.get("Holding", placeKey(address, slot));
    const { leaves, end } = await state.get("Deal", hexToBytes(held.deal));
    return { ...held, slot, leaves, end };
  }));
}

async function viewDatasets(state, { after = null, limit = PAGE_MAX }) {
  const last = after === null ? null : await state.get("DatasetRecord", hexToBytes(after));
  let id = (after === null ? (await state.get("LatestDataset"))?.id : last?.earlier) ?? null;
  const found = [];
  while (id !== null && found.length < limit) {
    found.push(await state.get("DatasetRecord", hexToBytes(id)));
    id = found.at(-1).earlier;
  }
  return found;
}

async function viewLineage(state, { id: first, limit = LINEAGE_MAX }) {
  const found = new Map();
  const near = [first];
  while (near.length > 0 && found.size < limit) {
    const id = near.shift();
    const dataset = found.has(id) ? null : await state.get("DatasetRecord", hexToBytes(id));
    if (dataset === null) continue;
    found.set(id, dataset);
    near.push(...[dataset.previous, ...dataset.sources].filter((each) => each !== null));
  }
  return found.size === 0 ? null : [...found.values()];
}

/** The trainings that name a dataset form a linked list. */
async function viewTrainings(state, { id, after = null, limit = PAGE_MAX }) {
  const entries = [];
  while (entries.length < limit) {
    const pointer = await state.get("TrainingPointer", sha256(hexToBytes(id + (entries.at(-1)?.training.id ?? after ?? ""))));
    if (pointer === null) break;
    const key = hexToBytes(pointer.training);
    const published = await state.get("PublishedTraining", key);
    entries.push({ training: await state.get("TrainingJob", key), model: published && await getModel(state, published.model) });
  }
  return entries;
}
