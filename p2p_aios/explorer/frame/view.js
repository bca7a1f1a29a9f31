// What components are written with. Only this file knows the version of the library.
import { useLayoutEffect, useReducer } from "../vendor/htm-preact-3.1.1.js";

export {
  createContext, html, render, useContext, useEffect, useMemo, useRef, useState,
} from "../vendor/htm-preact-3.1.1.js";

/**
 * Draw the component anew whenever `watch` calls its argument; `watch` returns a function that ends this.
 * It begins at once: an ordinary effect waits for the next frame, and would miss what happens until then.
 */
export function useWatch(watch) {
  const [, draw] = useReducer((count) => count + 1, 0);
  useLayoutEffect(() => watch(draw), []);
}
