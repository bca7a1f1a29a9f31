// Begins to check: loads the types of the ledger, and finds out what to trust.

import { Checker } from "./checker.js";
import { isTooOld, LightClient } from "./light.js";
import { Shapes } from "./shapes.js";
import { findTrusted, forgetTrusted, keepTrusted, readLink, recallTrusted } from "./trust.js";

const read = async (name) => (await fetch(`explorer/${name}`)).json();

/**
 * {checker, served, former}. `served` says whether another program than the node serves this page, and
 * `former` is the id of the chain that was here before, if it is another one.
 */
export async function openChecker(call) {
  const [described, served] = await Promise.all([read("proof/shapes.json"), read("served.json")]);
  const shapes = new Shapes(described);
  const place = served.node ?? location.pathname.slice(1);
  const linked = readLink(location.hash);
  let trusted = linked ?? recallTrusted(shapes, place);
  let former = null;
  if (trusted !== null && linked === null && !served.local) {
    // A node that serves this page could change it, so a warning would say little: begin anew.
    const { chain_id: id } = await call("node.status");
    if (id !== trusted.chain_id) former = trusted.chain_id;
    if (id !== trusted.chain_id || isTooOld(trusted.newest ?? trusted)) trusted = null;
  }
  trusted ??= await findTrusted(shapes, call);
  const light = new LightClient(shapes, call, trusted, ({ committee, timestamp_ms }) => (
    keepTrusted(shapes, place, { ...trusted, newest: { committee, timestamp_ms } })
  ));
  keepTrusted(shapes, place, trusted);
  return { checker: new Checker(light), served, former, forget: () => forgetTrusted(place) };
}
