// The figures on the Overview, each with a line of its last hour. A line has 0 at the bottom and its maximum at the top.

import { computed, each, h } from "../lib/dom.js";
import { amount, known, span } from "../lib/format.js";
import { health, stats } from "../live.js";
import { skeleton } from "../parts.js";
import { plot } from "../draw/svg.js";

/** @typedef {import("../types.d.ts").Figure} Figure */

export function section() {
  const list = h("dl", { class: "figures" });
  each(list, () => stats.value?.figures ?? [], (it) => it.name, figure);
  return h("section", { "aria-label": "Figures", hidden: () => health.value?.bootstrapped === false }, () => (stats.value ? "" : skeleton()), list);
}

/** @param {import("../lib/dom.js").Signal<Figure>} item */
function figure(item) {
  const series = computed(() => item.value.series);
  const line = () => {
    const { label, unit, step_ms } = item.peek();
    const values = series.value?.slice(series.value.findIndex(known)) ?? [];
    if (values.length < 2) return "";
    const most = Math.max(...values.filter(known));
    const [top, period] = [amount(most, unit), span((values.length - 1) * step_ms)];
    return [
      h("small", { "aria-hidden": "true" }, h("span", null, `max ${top}`), h("span", { title: `The last ${period}` }, period)),
      plot([values], most, `${label} in the last ${period}: at most ${top}`),
    ];
  };
  return h(
    "div",
    { class: "figure" },
    h("dt", null, () => item.value.label),
    h("dd", null, () => amount(item.value.value, item.value.unit)),
    h("dd", { class: "note", title: () => item.value.note }, () => item.value.note ?? ""),
    h("dd", { class: "spark" }, line),
  );
}
