// Reads of the node for components: once, or anew whenever something moved.

import { chain } from "./chain.js";
import { checking } from "./checking.js";
import { connection } from "./connection.js";
import { REPORTED } from "./provenance.js";
import { useEffect, useState, useWatch } from "./view.js";

const REFRESH_MS_MIN = 1_000;
/** Proofs cost the node and the browser more than an answer alone. */
const PROOF_MS_MIN = 3_000;
/** A long check does not delay the first answer. */
const PATIENCE_MS = 300;
const UNDER_WAY = { state: "reported", why: "This page is checking it now." };
const NEVER = () => () => {};
const roundWatchers = new Set();
let stopRounds = null;

/** Signals for `useRead`: read again with each block, at an interval, or when a learning round moved. */
export const onBlock = (refresh) => chain.watch(refresh);
export const every = (ms) => (refresh) => {
  const timer = setInterval(refresh, ms);
  return () => clearInterval(timer);
};
export function onRound(refresh) {
  // All readers of a page share one subscription: a connection has few.
  roundWatchers.add(refresh);
  const tell = () => roundWatchers.forEach((each) => each());
  stopRounds ??= connection.follow("rounds", tell, tell);
  return () => {
    roundWatchers.delete(refresh);
    if (roundWatchers.size > 0) return;
    stopRounds();
    stopRounds = null;
  };
}

/**
 * `{value, mark, fault}` of a method; all are undefined until the first answer. The mark says how far the
 * value can be believed: see `proof/marks.js`. A page in the background reads nothing; it reads again when
 * it is shown.
 */
export function useRead(method, params = {}, signal = NEVER) {
  return useAnswer(method, method + JSON.stringify(params), () => checking.read(method, params), signal);
}

/** As `useRead`, for what `ask()` gathers from the node without proofs. `method` names its main read. */
export function useReport(method, ask, signal) {
  return useAnswer(method, method, async () => ({ value: await ask(), mark: REPORTED }), signal);
}

function useAnswer(method, key, read, signal) {
  const [answer, setAnswer] = useState({ key });
  useEffect(() => {
    const reader = new Reader(
      read,
      (found) => {
        setAnswer({ key, ...found });
        checking.note(reader, method, found.mark);
      },
    );
    const stops = [signal(reader.moved), connection.watch(reader.reopened), checking.onStart(reader.refresh)];
    document.addEventListener("visibilitychange", reader.refresh);
    reader.refresh();
    return () => {
      reader.stop();
      checking.note(reader);
      stops.forEach((stop) => stop());
      document.removeEventListener("visibilitychange", reader.refresh);
    };
  }, [key, signal]);
  return answer.key === key ? answer : {};
}

/** One read at a time, and a pause between them, however often it is asked. */
class Reader {
  #isReading = false;
  #isStale = false;
  #isOver = false;
  #last = {};
  /** The latest block when something moved. An answer may be proven by an older one. */
  #movedAt = 0;

  constructor(read, tell) {
    this.read = read;
    this.tell = tell;
  }

  stop() {
    this.#isOver = true;
  }

  moved = () => {
    this.#movedAt = chain.last?.header.height ?? 0;
    this.refresh();
  };

  reopened = () => {
    if (connection.isOpen) this.refresh();
  };

  refresh = async () => {
    this.#isStale = true;
    if (this.#isReading || this.#isOver || document.hidden) return;
    this.#isReading = true;
    this.#isStale = false;
    const movedAt = this.#movedAt;
    this.#movedAt = 0;
    try {
      const { value, mark } = await this.read();
      if (this.#last.value === undefined && !await Promise.race([mark, pause(PATIENCE_MS)])) {
        this.#tell({ value, mark: UNDER_WAY });
      }
      this.#tell({ value, mark: await mark });
    } catch (fault) {
      this.#tell({ ...this.#last, fault });
    }
    await pause(this.#last.mark?.state === "proven" ? PROOF_MS_MIN : REFRESH_MS_MIN);
    this.#isReading = false;
    if (this.#isStale || this.#last.mark?.height < movedAt) this.refresh();
  };

  #tell(found) {
    this.#last = found;
    if (!this.#isOver) this.tell(found);
  }
}

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** The module that `load` imports, or null until it is there: for large ones that most pages do not need. */
export function useModule(load) {
  const [module, setModule] = useState(null);
  useEffect(() => {
    load().then(setModule);
  }, []);
  return module;
}

/** The time in milliseconds, each second anew. */
export function useNow() {
  useWatch((draw) => {
    const timer = setInterval(() => document.hidden || draw(), 1_000);
    return () => clearInterval(timer);
  });
  return Date.now();
}

export function useRemoval() {
  useWatch((draw) => connection.watch(draw));
  return connection.removal;
}

export function useIsOpen() {
  useWatch((draw) => connection.watch(draw));
  return connection.isOpen;
}
