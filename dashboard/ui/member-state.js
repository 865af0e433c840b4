// The state of a member of PD in the words that all pages use.

/** @param {import("./types.d.ts").MemberRow} row @returns {import("./store-state.js").Condition} */
export function memberState({ healthy, role }) {
  if (healthy === false) return { word: "unreachable", severity: "down" };
  if (healthy === null || !["leader", "follower"].includes(role)) return { word: role, severity: "learning" };
  return { word: role, severity: "ok", icon: role === "leader" ? "star" : undefined };
}
