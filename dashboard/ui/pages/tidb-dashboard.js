// What a bookmark of TiDB Dashboard opens: the same view in the standalone program, or else an explanation.

import { h } from "../lib/dom.js";
import { webAddress } from "../lib/router.js";
import { command, panel } from "../parts.js";

/** @type {string[]} */
export const topics = [];
export const title = () => "TiDB Dashboard";

export function page() {
  const url = webAddress(document.documentElement.dataset.tidbDashboard);
  if (!url) return [absent()];
  url.hash = location.hash;
  // If the setting names this page by mistake, forwarding would never end.
  if (url.origin !== location.origin) location.replace(url);
  return [panel("This view has moved", h("p", null, "TiDB Dashboard now runs at ", h("a", { href: url.href }, url.href), "."))];
}

const absent = () =>
  panel(
    "This view is not part of pd-rs",
    h(
      "p",
      null,
      "This address belongs to TiDB Dashboard, which tikv/pd includes and pd-rs does not. Slow queries, SQL statements, Top SQL, log search and profiling need the standalone program, and PD knows no address of one.",
    ),
    h("p", null, "If you operate this cluster, deploy it as docs/dashboards.md describes. Then give PD its address, and reload this page:"),
    h("div", { class: "next" }, command("pd-ctl config set tidb-dashboard-url http://HOST:12333/dashboard/")),
    h("p", null, "To find hot keys without it, use the ", h("a", { href: "#/keys" }, "heat map"), "."),
  );
