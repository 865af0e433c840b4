// The picture of the cluster on the Overview, below the members of PD.

import { each, h } from "../lib/dom.js";
import { format, withParameters } from "../lib/router.js";
import { members, stores } from "../live.js";
import { chips, empty, mark, panel, skeleton, withTools } from "../parts.js";
import { memberState } from "../member-state.js";
import { presentStores } from "../store-state.js";
import { clusterPicture } from "../draw/cluster.js";

/** @param {import("../lib/router.js").Place} place @param {import("../draw/tile.js").Colour} colour */
export function section(place, colour) {
  const none = () => (!stores.value ? skeleton() : presentStores().length ? "" : empty("No store has joined yet."));
  const box = panel("Cluster", group(), none, clusterPicture(presentStores, colour));
  return withTools(box, chips("Colour by", ["state", "disk", "load"], colour, (colour) => format(withParameters(place, { colour }))));
}

function group() {
  const list = h("span", { class: "group" });
  each(
    list,
    () => (members.value?.rows ?? []).toSorted((a, b) => a.name.localeCompare(b.name)),
    (it) => it.id,
    (item) => {
      const state = () => memberState(item.value);
      return h(
        "a",
        { class: "member", href: "#/members", "data-severity": () => state().severity },
        mark(() => state().severity, () => state().icon),
        h("b", null, () => item.value.name),
        h("span", null, () => state().word),
      );
    },
  );
  return h("div", { class: "pd", hidden: () => !members.value }, h("h3", null, "PD"), list);
}
