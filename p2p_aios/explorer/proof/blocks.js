// Checks what the node says of blocks and transactions: `sdk/proofs.py` and `sdk/checking.py`.

import { blockHash } from "./certificates.js";
import { addressOf, bytesToHex, hexToBytes, merkleRoot, signingDigest } from "./codec.js";
import { ProofFault } from "./fault.js";
import { compare, differ, proven, reported } from "./marks.js";

/** By the name of the read: the mark of its answer. They throw ProofFault. */
export const CHAIN_READS = {
  "chain.genesis": async (light, _, genesis) => {
    light.checkGenesis(genesis);
    return proven(0);
  },
  "block.get": async (light, { height, hash }, view) => {
    const isAsked = (hash ?? view.hash) === view.hash && (height ?? view.header.height) === view.header.height;
    if (!isAsked) throw new ProofFault("proof_off_topic", "the node sent another block");
    const { header, certificate } = await light.finality(view.header.height);
    if (differ(view.certificate, certificate).length > 0) {
      throw new ProofFault("proof_block_differs", `the node shows another certificate of block ${header.height}`);
    }
    const whole = view.transactions && view.outcome ? view : await readBlock(light, header.height);
    checkBlock(light.shapes, header, whole);
    const asked = Object.fromEntries(Object.entries(whole).filter(([name]) => view[name] !== null));
    return compare(view, { ...view, ...asked }, header.height);
  },
  "block.range": async (light, { first }, summaries) => {
    if (summaries.length === 0) return reported("The node shows no blocks here.");
    const last = await light.header(first + summaries.length - 1);
    checkBlocks(light.shapes, last, summaries);
    return proven(last.height, ["transactions", "bytes"]);
  },
  "tx.get": async (light, { id }, told) => {
    if (told.state === "pending") return reported("It waits in the mempool of this node.");
    if (told.state === "void") return checkVoid(light, id, told);
    return compare(told, { ...told, ...await readTransaction(light, id, told.height) }, told.height);
  },
};

/** Read a transaction from its block, and prove it. */
async function readTransaction(light, id, height) {
  const block = await readBlock(light, height);
  checkBlock(light.shapes, await light.header(height), block);
  const index = block.transaction_ids.indexOf(id);
  if (index < 0) throw new ProofFault("proof_off_topic", `block ${height} does not contain this transaction`);
  const [transaction, receipt] = [block.transactions[index], block.outcome.receipts[index]];
  return { id, transaction, receipt, replaced_by: null };
}

/** Check that another transaction has its nonce, or that it has expired and its nonce is free. */
async function checkVoid(light, id, { transaction: { body }, replaced_by: rival }) {
  if (transactionId(light.shapes, body) !== id) {
    throw new ProofFault("proof_off_topic", "the node sent another transaction");
  }
  const latest = await light.latest();
  if (rival !== null && rival !== id) {
    const { height } = await light.call("tx.get", { id: rival });
    const { transaction } = await readTransaction(light, rival, height);
    if (transaction.body.sender === body.sender && transaction.body.nonce === body.nonce) return proven(height);
  }
  const account = await light.record(latest, "Account", addressOf(hexToBytes(body.sender)));
  if ((account?.nonce ?? 0) > body.nonce || latest.height < body.expires) {
    throw new ProofFault("proof_off_topic", "the transaction may have been included");
  }
  return proven(latest.height);
}

const readBlock = (light, height) => light.call("block.get", { height, transactions: true, outcome: true });

/** Check a block with its transactions and outcome. Throws ProofFault(`proof_block_differs`). */
export function checkBlock(shapes, header, view) {
  const { transactions, transaction_ids: ids, outcome } = view;
  const hash = blockHash(shapes, header);
  const root = (leaves) => bytesToHex(merkleRoot(leaves));
  const [signed, receipts] = [
    transactions.map((each) => shapes.encode("Transaction", each)),
    outcome.receipts.map((each) => shapes.encode("Receipt", each)),
  ];
  const events = shapes.encode({ list: "Event" }, outcome.events);
  const parts = {
    "a false header": hash === view.hash && hash === blockHash(shapes, view.header),
    "false transactions": root(signed) === header.tx_root,
    "false ids of transactions": ids.length === transactions.length
      && transactions.every(({ body }, index) => transactionId(shapes, body) === ids[index]),
    "a false outcome": root([...receipts, events]) === header.receipts_root,
  };
  const wrong = Object.keys(parts).find((part) => !parts[part]);
  if (wrong !== undefined) {
    throw new ProofFault("proof_block_differs", `block ${header.height} is shown with ${wrong}`);
  }
}

const transactionId = (shapes, body) => (
  bytesToHex(signingDigest("transaction", hexToBytes(body.chain_id), shapes.encode("TransactionBody", body)))
);

/** Check consecutive headers, of which `last` is proven. Throws ProofFault(`proof_unlinked`). */
export function checkBlocks(shapes, last, summaries) {
  let expected = blockHash(shapes, last);
  let { height } = last;
  for (const { hash, header } of [...summaries].reverse()) {
    if (hash !== expected || blockHash(shapes, header) !== hash || header.height !== height) {
      throw new ProofFault("proof_unlinked", `block ${height} is shown as another one than was made final`);
    }
    expected = header.parent;
    height -= 1;
  }
}
