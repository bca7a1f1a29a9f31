// Lines over a common axis, with uPlot. Loaded only where they are shown, because the library is large.

import Plot from "../vendor/uplot-1.6.32.js";
import { html, useEffect, useRef } from "./view.js";

const HEIGHT = 260;

/**
 * `data` has the values of the axis, then those of each line. `describe(colour)` returns the options of
 * uPlot; `colour(name)` is a colour of the current theme.
 */
export function Lines({ data, describe, label }) {
  const place = useRef(null);
  const plot = useRef(null);
  const latest = useRef(data);
  latest.current = data;
  useEffect(() => {
    const draw = () => {
      plot.current?.destroy();
      const options = { width: place.current.clientWidth, height: HEIGHT, ...describe((name) => colourAt(place.current, name)) };
      plot.current = new Plot({ hooks: { setLegend: [showLast] }, ...options }, latest.current, place.current);
    };
    draw();
    const system = matchMedia("(prefers-color-scheme: dark)");
    system.addEventListener("change", draw);
    const chosen = new MutationObserver(draw);
    chosen.observe(document.documentElement, { attributeFilter: ["data-theme"] });
    const sizes = new ResizeObserver(() => (
      plot.current.setSize({ width: place.current.clientWidth, height: HEIGHT })
    ));
    sizes.observe(place.current);
    return () => {
      system.removeEventListener("change", draw);
      chosen.disconnect();
      sizes.disconnect();
      plot.current.destroy();
    };
  }, []);
  useEffect(() => plot.current?.setData(data), [JSON.stringify(data)]);
  return html`<div class="curves" ref=${place} role="img" aria-label=${label}></div>`;
}

/** For the option `tzDate`: days and hours begin in UTC, as all times on the pages. */
export const inUtc = (seconds) => Plot.tzDate(new Date(seconds * 1_000), "Etc/UTC");

/** An axis in the colours of the page. `label` says what it measures, with the unit. */
export const axisIn = (colour, label) => ({
  label,
  labelSize: 18,
  labelFont: "12px system-ui, sans-serif",
  stroke: colour("muted"),
  grid: { stroke: colour("line"), width: 1 },
  ticks: { show: false },
});

/** While nobody points at the lines, the legend shows the last values. */
function showLast(plot) {
  if (plot.cursor.idx == null) plot.setLegend({ idx: plot.data[0].length - 1 }, false);
}

/** A canvas knows no CSS variables; a real element's colours are resolved. */
function colourAt(place, name) {
  const probe = document.createElement("i");
  probe.className = `ink-${name}`;
  place.append(probe);
  const found = getComputedStyle(probe).color;
  probe.remove();
  return found;
}
