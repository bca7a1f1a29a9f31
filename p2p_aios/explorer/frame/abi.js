// Reads the ABI in a contract's module, and bytes with its help: `sdk/contracts/abi.py`. The deployer has
// written it, and the chain does not check it.

import { areEqual, bytesToHex, formatAddress, hexToBytes, utf8ToBytes } from "../proof/codec.js";

const HEADER_BYTES = 8;
const CUSTOM = 0;
const SECTION = utf8ToBytes("\x08aios.abi");
const LINE = /^(event )?(\w{1,64}) ?\(([^()]*)\)(?: ?-> ?(?:\(([^()]+)\)|(\S+)))?$/;
const FIELD = /^ ?(?:(\w{1,64}) ?: ?)?(\S+) ?$/;

/** Reads from the front of some bytes. Throws at their end. */
class Cursor {
  constructor(bytes) {
    this.rest = bytes;
  }

  take(size) {
    if (size > this.rest.length) throw new Error("the bytes end too early");
    const front = this.rest.subarray(0, size);
    this.rest = this.rest.subarray(size);
    return front;
  }

  unsigned(size) {
    return this.take(size).reduceRight((sum, byte) => 256n * sum + BigInt(byte), 0n);
  }

  /** An unsigned LEB128. */
  number() {
    const [byte] = this.take(1);
    return byte < 128 ? byte : byte - 128 + 128 * this.number();
  }
}

const signed = (cursor) => BigInt.asIntN(64, cursor.unsigned(8));
const sized = (cursor) => cursor.take(Number(cursor.unsigned(4)));
const TYPES = new Map(Object.entries({
  bool: (cursor) => cursor.unsigned(1) > 0n,
  u32: (cursor) => cursor.unsigned(4),
  u64: (cursor) => cursor.unsigned(8),
  amount: (cursor) => cursor.unsigned(8),
  i64: signed,
  millionths: signed,
  address: (cursor) => formatAddress(cursor.take(20)),
  hash: (cursor) => bytesToHex(cursor.take(32)),
  bytes: (cursor) => bytesToHex(sized(cursor)),
  text: (cursor) => new TextDecoder("utf-8", { fatal: true }).decode(sized(cursor)),
}));

/** Of a module in hex. `text` is empty if it has no ABI. */
export class Abi {
  /** The fields as they are written, by "arguments NAME", "output NAME" and "data NAME". */
  #fields = new Map();

  constructor(wasm) {
    this.text = findText(wasm);
    for (const written of this.text.split("\n")) {
      const [, isEvent, name, given, results, result] = LINE.exec(written.split("#")[0].trim().replace(/\s+/g, " ")) ?? [];
      if (isEvent) this.#fields.set(`data ${name}`, given);
      else if (name) this.#fields.set(`arguments ${name}`, given).set(`output ${name}`, results ?? result ?? "");
    }
  }

  /**
   * {name, type, values} for each field in the "arguments" or "output" of a method, or the "data" of an
   * event. Only a list has several values, or none. Null if the bytes do not fit.
   */
  decode(part, of, hex) {
    try {
      const cursor = new Cursor(hexToBytes(hex));
      const fields = this.#fields.get(`${part} ${of}`).split(",").filter((each) => each.trim()).map((field) => {
        const [, name = "", written] = FIELD.exec(field);
        const [type, values] = [written.replace(/\[\]$/, ""), []];
        for (let left = type === written ? 1n : cursor.unsigned(4); left > 0n; left -= 1n) values.push(TYPES.get(type)(cursor));
        return { name, type, values };
      });
      return cursor.rest.length === 0 ? fields : null;
    } catch {
      return null;
    }
  }
}

function findText(wasm) {
  try {
    const cursor = new Cursor(hexToBytes(wasm).subarray(HEADER_BYTES));
    for (;;) {
      const [[kind], content] = [cursor.take(1), cursor.take(cursor.number())];
      if (kind === CUSTOM && areEqual(content.subarray(0, SECTION.length), SECTION)) {
        return new TextDecoder().decode(content.subarray(SECTION.length)).trim();
      }
    }
  } catch {
    return "";  // there is no such section, or this is no module
  }
}
