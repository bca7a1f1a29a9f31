// The members of a closed network, as the node reports them. Proofs cover addresses, not these names.

import { connection } from "./connection.js";
import { useWatch } from "./view.js";

const REFRESH_MS = 15000;
const watchers = new Set();
let byAddress = new Map();

export async function readMembers() {
  const view = await connection.call("network.members").catch(() => null);
  const named = view?.named ?? [];
  if (view !== null && JSON.stringify(named) !== JSON.stringify([...byAddress.values()])) {
    byAddress = new Map(named.map((member) => [member.account, member]));
    for (const draw of [...watchers]) draw();
  }
  return named;
}

/** Members by address; the component is drawn anew when they change. */
export function useMembers() {
  useWatch((draw) => {
    watchers.add(draw);
    return () => watchers.delete(draw);
  });
  return byAddress;
}

export const memberName = ({ name, is_removed }) => (is_removed ? `${name} (removed)` : name);
export const memberRoles = ({ roles }) => roles.join(", ").toLowerCase();

connection.watch(() => connection.isOpen && readMembers());
setInterval(() => byAddress.size > 0 && connection.isOpen && !document.hidden && readMembers(), REFRESH_MS);
