// The page "Overview": the health status, the picture of the cluster, and beside it what moves and what is hot.

import { h, signal } from "../lib/dom.js";
import { choice } from "../lib/router.js";
import { skeleton, trouble } from "../parts.js";
import { status } from "./overview-status.js";

export const topics = ["stats", "stores", "operators", "members"];
export const title = () => "Overview";

/** @param {import("../lib/router.js").Place} place @param {(text: string) => void} wrong */
export function page(place, wrong) {
  const colour = choice(place, "colour", ["state", "disk", "load"], wrong);
  const section = (/** @type {{section: () => HTMLElement}} */ module) => module.section();
  return [
    status(),
    h(
      "div",
      { class: "columns" },
      later(import("./overview-cluster.js"), (it) => it.section(place, colour)),
      h("div", { class: "side" }, later(import("./overview-work.js"), section), later(import("./overview-tables.js"), section)),
      h("div", null, later(import("./overview-figures.js"), section), later(import("./overview-events.js"), section)),
    ),
  ];
}

/**
 * A section with a module of its own, so that the health status does not wait for it.
 * @template Module @param {Promise<Module>} module @param {(module: Module) => HTMLElement} section
 */
function later(module, section) {
  const build = signal(/** @type {() => HTMLElement} */ (skeleton));
  module.then(
    (it) => (build.value = () => section(it)),
    (error) => (build.value = () => trouble(error, () => location.reload())),
  );
  return h("div", null, () => build.value());
}
