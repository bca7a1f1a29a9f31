// Finds whatever has an id: a block, a transaction, an account, a task, a job, a dataset, a file, a contract,
// a study, a dispute or a peer, members, models and agents by their names, and proposals and agents by their numbers.

import { connection } from "../frame/connection.js";
import { words } from "../frame/format.js";
import { memberName, memberRoles, readMembers } from "../frame/names.js";
import { Card, Page } from "../frame/parts.js";
import { goInstead, to } from "../frame/router.js";
import { html, useEffect, useState } from "../frame/view.js";
import { isListed } from "./jobs/orders.js";

/** Reads that know a hash: [method, parameter, page, what it is]. */
const BY_HASH = [
  ["learn.get", "id", "task", "Learning task"],
  ["study.get", "id", "study", "Study"],
  ["job.get", "id", "job", "Job"],
  ["training.get", "id", "training", "Training"],
  ["batch.get", "id", "batch", "Batch"],
  ["storage.deal", "id", "file", "Stored file"],
  ["data.get", "id", "dataset", "Dataset"],
  ["agent.dispute", "id", "dispute", "Dispute"],
  ["tx.get", "id", "transaction", "Transaction"],
  ["block.get", "hash", "block", "Block"],
];

const MODEL_NAME = /^((?<owner>aios1\w+)\/)?(?<name>[a-z0-9._-]{1,64})(@(?<version>\d{1,9}))?$/;
/** Pages of the newest models and agents in which a name without an owner is searched. */
const PAGES_MAX = 5;

export function SearchPage({ path: [given = ""] }) {
  const text = given.trim();
  const [found, setFound] = useState(null);
  useEffect(() => {
    find(text).then((hits) => (hits.length === 1 ? goInstead(...hits[0].path) : setFound(hits)));
  }, []);
  return html`
    <${Page} kind="Search" title=${text.length > 40 ? `${text.slice(0, 40)}…` : text}>
      ${found === null
        ? html`<p class="empty" role="status">Searching</p>`
        : html`<${Card}>${found.length === 0 ? html`<${Nothing} />` : html`
          <ul class="records">${found.map(({ name, path }) => html`<li key=${name}><a class="breaks" href=${to(...path)}>${name}</a></li>`)}</ul>
        `}<//>`}
    <//>
  `;
}

const Nothing = () => html`
  <p>This node knows nothing with this id. You can search for the height or hash of a block, the id of
  a transaction, a task, a study, a job, a batch, a dataset, a dispute or a stored file, the address of an account or a contract, the id of a peer, the name of a member, a model or an agent, a channel such as <code>dao/income</code>, and a number such as <code>proposal 3</code> or <code>agent 2</code>.</p>
  <p>If this node does not keep all blocks, it does not find older blocks and transactions.</p>
`;

async function find(text) {
  if (/^\d{1,15}$/.test(text)) return [{ name: "Block", path: ["block", text] }];
  const [, page, number] = /^(proposal|agent)\s*#?(\d{1,15})$/.exec(text.toLowerCase()) ?? [];
  const numbered = page ? [{ name: `${words(page)} ${number}`, path: [page, number] }] : [];
  if (/^dao\//i.test(text)) return findChannel(text.toLowerCase().slice("dao/".length));
  const named = MODEL_NAME.exec(text.toLowerCase());
  if (named?.groups.owner) return findNamed(named.groups);
  if (/^aios1/i.test(text)) return findAddress(text.toLowerCase());
  const hash = text.toLowerCase().replace(/^(0x|batch_)/, "");
  if (!/^[0-9a-f]{64}$/.test(hash)) {
    const lists = await Promise.all([findMember(text), findBegun(hash), findPeer(text), named ? findNamed(named.groups) : []]);
    return [...numbered, ...lists.flat()];
  }
  if (await connection.call("job.locate", { id: hash }).catch(() => null)) return [{ name: "Job", path: ["job", hash] }];
  const hits = await Promise.all(BY_HASH.map(async ([method, parameter, page, name]) => {
    try {
      await connection.call(method, { [parameter]: hash });
      return [{ name, path: [page, hash] }];
    } catch ({ code }) {
      return page === "batch" && code === "history_off" && await isListed(hash) ? [{ name, path: [page, hash] }] : [];
    }
  }));
  return hits.flat();
}

async function findMember(text) {
  return (await readMembers())
    .filter(({ name }) => name.toLowerCase().includes(text.toLowerCase()))
    .map((member) => ({ name: `${memberName(member)}: ${memberRoles(member)}`, path: ["account", member.account] }));
}

/** Recent work whose id begins with these digits. */
async function findBegun(digits) {
  if (!/^[0-9a-f]{4,}$/.test(digits)) return [];
  const lists = [["learn.list", "task"], ["study.list", "study"], ["job.list", "job"], ["training.list", "training"], ["data.list", "dataset"]];
  const hits = await Promise.all(lists.map(async ([method, page]) => (await connection.call(method).catch(() => []))
    .map((each) => each.id ?? each.record.id)
    .filter((id) => id.startsWith(digits))
    .map((id) => ({ name: `${words(page)} ${id}`, path: [page, id] }))));
  const batch = await connection.call("batch.get", { id: digits.match(/../g).join("") }).catch(() => null);
  return [...hits.flat(), ...(batch ? [{ name: `Batch ${batch.totals.batch ?? batch.totals.id}`, path: ["batch", batch.totals.id] }] : [])];
}

async function findAddress(address) {
  const contract = await connection.call("contract.get", { address }).catch(() => null);
  return [contract ? { name: "Contract", path: ["contract", address] } : { name: "Account", path: ["account", address] }];
}

/** Its promoted model. If it has none, the page of the DAO says so. */
async function findChannel(name) {
  const channel = await connection.call("gov.channel", { name }).catch(() => null);
  const model = channel?.promoted.at(-1);
  return channel ? [{ name: "Channel", path: model ? ["model", model] : ["dao"] }] : [];
}

/** Names belong to accounts, so each hit says whose model or agent it is. */
async function findNamed({ owner, name, version }) {
  const read = (subject, params, recordOf) => (owner
    ? connection.call(`${subject}.find`, { owner, name, ...params }).then((found) => [recordOf(found)], () => [])
    : readNewest(`${subject}.list`, recordOf));
  const models = await read("model", { version: version && Number(version) }, (record) => record);
  const agents = version ? [] : await read("agent", {}, ({ record }) => record);
  return [
    ...models
      .filter((record) => record.name === name && (!version || record.version === Number(version)))
      .map((record) => ({ name: `Model ${name}@${record.version} of ${record.owner}`, path: ["model", record.number] })),
    ...agents
      .filter(({ spec }) => spec.name === name)
      .map((record) => ({ name: `Agent ${record.number}, ${name}, of ${record.owner}`, path: ["agent", record.number] })),
  ];
}

async function readNewest(method, recordOf) {
  const records = [];
  for (let page = 0; page < PAGES_MAX && records.at(-1)?.number !== 1; page += 1) {
    const older = await connection.call(method, { before: records.at(-1)?.number }).catch(() => []);
    if (older.length === 0) break;
    records.push(...older.map(recordOf));
  }
  return records;
}

async function findPeer(text) {
  const peers = await connection.call("node.peers").catch(() => []);
  return peers.some((each) => each.peer_id === text) ? [{ name: "Peer of this node", path: ["node"] }] : [];
}
