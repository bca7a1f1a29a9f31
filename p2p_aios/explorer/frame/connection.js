// One WebSocket to the node that serves this page. It carries all calls and subscriptions. When it
// ends, another one is opened, and whoever follows something is told to look for what it missed.

import { parseExact } from "./digits.js";

const CALL_MS_MAX = 20_000;
const RETRY_MS_MIN = 300;
const RETRY_MS_MAX = 8_000;
/** Calls that wait for an answer, or for a connection. */
const CALLS_MAX = 256;
/** With this code, `aios explorer` closes the connection of a removed member. */
const CLOSE_REMOVED = 4003;

/** A call that was refused. `code` is stable; the message is for people. */
export class Refusal extends Error {
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

class Connection {
  #socket = null;
  #lastId = 0;
  #retryMs = RETRY_MS_MIN;
  /** By id: {text, resolve, reject, timer}. */
  #calls = new Map();
  /** Each {topic, onNotice, onOpen, id}. */
  #followers = new Set();
  #watchers = new Set();
  isOpen = false;
  /** A Refusal, once the network has removed the reader. No further connection is opened. */
  removal = null;

  constructor() {
    this.#open();
  }

  /**
   * The result of a method. Rejects with a Refusal. With `isExact`, large integers keep all digits, as
   * a BigInt.
   */
  call(method, params = {}, { isExact = false } = {}) {
    if (this.#calls.size >= CALLS_MAX) {
      return Promise.reject(new Refusal("page_busy", "too many calls wait for an answer"));
    }
    const id = ++this.#lastId;
    const text = JSON.stringify({ jsonrpc: "2.0", id, method, params });
    return new Promise((resolve, reject) => {
      const giveUp = () => this.#settle(id)?.reject(
        new Refusal("no_answer", "the node did not answer in time"),
      );
      this.#calls.set(id, { text, isExact, resolve, reject, timer: setTimeout(giveUp, CALL_MS_MAX) });
      if (this.isOpen) this.#socket.send(text);
    });
  }

  /**
   * Receive the notices of a topic until the returned function is called. `onOpen` is called
   * whenever a subscription begins: what happened before it must be read.
   */
  follow(topic, onNotice, onOpen = () => {}) {
    const follower = { topic, onNotice, onOpen, id: null };
    this.#followers.add(follower);
    if (this.isOpen) this.#subscribe(follower);
    return () => {
      this.#followers.delete(follower);
      if (this.isOpen && follower.id !== null) {
        this.call("unsubscribe", { subscription: follower.id }).catch(() => {});
      }
    };
  }

  /** Be told when the connection opens or ends. */
  watch(watcher) {
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  #open() {
    const socket = new WebSocket(new URL("ws", location).href.replace("http", "ws"));
    this.#socket = socket;
    socket.onopen = () => {
      this.#retryMs = RETRY_MS_MIN;
      this.#setOpen(true);
      for (const { text } of this.#calls.values()) socket.send(text);
      for (const follower of this.#followers) this.#subscribe(follower);
    };
    socket.onmessage = ({ data }) => this.#receive(JSON.parse(data), data);
    socket.onclose = ({ code }) => {
      if (code === CLOSE_REMOVED) this.removal = new Refusal("member_removed", "The validators have removed your key from this network.");
      this.#setOpen(false);
      for (const follower of this.#followers) follower.id = null;
      if (this.removal === null) setTimeout(() => this.#open(), this.#retryMs * (1 + Math.random()));
      this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MS_MAX);
    };
  }

  #setOpen(isOpen) {
    if (this.isOpen === isOpen) return;
    this.isOpen = isOpen;
    for (const watcher of [...this.#watchers]) watcher();
  }

  async #subscribe(follower) {
    const socket = this.#socket;
    try {
      const id = await this.call("subscribe", { topic: follower.topic });
      if (socket !== this.#socket) return;
      if (!this.#followers.has(follower)) {
        await this.call("unsubscribe", { subscription: id });
        return;
      }
      follower.id = id;
      follower.onOpen();
    } catch {
      // The connection ended, which begins all of this anew, or the node has no place left.
      if (socket === this.#socket && this.isOpen) socket.close();
    }
  }

  #receive(message, text) {
    if (message.method === "notify") {
      const { subscription, result } = message.params;
      for (const follower of this.#followers) {
        if (follower.id === subscription) follower.onNotice(result);
      }
      return;
    }
    const call = this.#settle(message.id);
    if (call === undefined) return;
    if (message.error === undefined) call.resolve((call.isExact ? parseExact(text) : message).result);
    else call.reject(Object.assign(new Refusal(message.error.data?.code ?? "refused", message.error.message), { data: message.error.data }));
  }

  #settle(id) {
    const call = this.#calls.get(id);
    if (call !== undefined) clearTimeout(call.timer);
    this.#calls.delete(id);
    return call;
  }
}

export const connection = new Connection();
