// Finds whatever has an id: a block, a transaction, an account, a task, a job, a dataset, a file or a peer.

import { connection } from "../frame/connection.js";
import { Card, Page } from "../frame/parts.js";
import { goInstead, to } from "../frame/router.js";
import { html, useEffect, useState } from "../frame/view.js";

/** Reads that know a hash: [method, parameter, page, what it is]. */
const BY_HASH = [
  ["learn.get", "id", "task", "Learning task"],
  ["job.get", "id", "job", "Job"],
  ["storage.deal", "id", "file", "Stored file"],
  ["data.get", "id", "dataset", "Dataset"],
  ["tx.get", "id", "transaction", "Transaction"],
  ["block.get", "hash", "block", "Block"],
];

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
          <ul class="records">${found.map(({ name, path }) => html`<li key=${name}><a href=${to(...path)}>${name}</a></li>`)}</ul>
        `}<//>`}
    <//>
  `;
}

const Nothing = () => html`
  <p>This node knows nothing with this id. You can search for the height or hash of a block, the id of
  a transaction, a task, a job, a dataset or a stored file, the address of an account, and the id of a peer.</p>
`;

async function find(text) {
  if (/^\d{1,15}$/.test(text)) return [{ name: "Block", path: ["block", text] }];
  if (/^aios1/i.test(text)) return [{ name: "Account", path: ["account", text.toLowerCase()] }];
  const hash = text.toLowerCase().replace(/^0x/, "");
  if (!/^[0-9a-f]{64}$/.test(hash)) return findPeer(text);
  const hits = await Promise.all(BY_HASH.map(async ([method, parameter, page, name]) => {
    try {
      await connection.call(method, { [parameter]: hash });
      return [{ name, path: [page, hash] }];
    } catch {
      return [];  // it is none of these
    }
  }));
  return hits.flat();
}

async function findPeer(text) {
  const peers = await connection.call("node.peers").catch(() => []);
  return peers.some((each) => each.peer_id === text) ? [{ name: "Peer of this node", path: ["node"] }] : [];
}
