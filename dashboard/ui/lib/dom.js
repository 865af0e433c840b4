// Signals (values that can be observed), and DOM elements that update when signals change.
//
// After a change, effects run in one microtask, each of them once, however many of their signals have changed. An
// effect owns everything that is created while it runs, and ends it before the next run. All text is inserted as plain
// text. Nothing here parses HTML.

/** @template T @typedef {{value: T, peek: () => T}} Signal */
/** @typedef {Node | string | number | null | undefined | false} Content */
/** @typedef {Content | (() => Content | Content[]) | Content[]} Child */
/** @typedef {{run: () => void, sources: Set<Set<() => void>>}} Reader */

/** @type {Reader | null} The running effect, which subscribes to the signals that it reads. */
let reader = null;
/** @type {Set<() => void> | null} The owner of effects that are created now. */
let owner = null;
/** @type {Set<() => void>} Effects that must run again because a signal has changed. */
const waiting = new Set();

/**
 * Creates a signal. Reading `.value` in an effect subscribes the effect, and `.peek()` does not.
 * @template T @param {T} value @returns {Signal<T>}
 */
export function signal(value) {
  const readers = /** @type {Set<() => void>} */ (new Set());
  return {
    get value() {
      if (reader) {
        readers.add(reader.run);
        reader.sources.add(readers);
      }
      return value;
    },
    set value(next) {
      if (Object.is(next, value)) return;
      value = next;
      if (readers.size && waiting.size === 0) queueMicrotask(flush);
      for (const run of readers) waiting.add(run);
    },
    peek: () => value,
  };
}

/**
 * Runs `body` now, and again after each change of a signal that it has read.
 * @param {() => void} body @returns {() => void} ends the effect
 */
export function effect(body) {
  const owned = /** @type {Set<() => void>} */ (new Set());
  /** @type {Reader} */
  const self = { run: () => (release(), within(self, owned, body)), sources: new Set() };
  const release = () => {
    for (const readers of self.sources) readers.delete(self.run);
    self.sources.clear();
    endAll(owned);
  };
  const end = () => (waiting.delete(self.run), release());
  owner?.add(end);
  self.run();
  return end;
}

/** A signal that follows `read`, so that several effects can share its result. @template T @param {() => T} read */
export function computed(read) {
  const result = signal(/** @type {T} */ (undefined));
  effect(() => (result.value = read()));
  return result;
}

/**
 * Runs `body` as the owner of all effects that it creates.
 * @param {() => void} body @returns {() => void} ends these effects
 */
export function scope(body) {
  const owned = /** @type {Set<() => void>} */ (new Set());
  within(null, owned, body);
  return () => endAll(owned);
}

/** Calls `end` when the current owner ends. @param {() => void} end */
export const onEnd = (end) => void owner?.add(end);

/** @template T @param {Reader | null} next @param {Set<() => void>} owned @param {() => T} body @returns {T} */
function within(next, owned, body) {
  const before = { reader, owner };
  [reader, owner] = [next, owned];
  try {
    return body();
  } finally {
    ({ reader, owner } = before);
  }
}

/** Runs all waiting effects, and those that become waiting meanwhile. */
function flush() {
  for (const run of waiting) {
    waiting.delete(run);
    try {
      run();
    } catch (error) {
      // An error in one panel must not stop the others.
      console.error(error);
    }
  }
}

/** @param {Set<() => void>} owned */
function endAll(owned) {
  for (const end of owned) end();
  owned.clear();
}

/**
 * Creates an element. A property whose name starts with `on` is an event listener. A function as value is an effect
 * that updates the property. `true` sets an empty attribute, and `null`, `undefined` and `false` set none.
 * @param {string} tag @param {Record<string, any> | null} [properties] @param {...Child} children
 */
export function h(tag, properties, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(properties ?? {})) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (typeof value === "function") effect(() => set(element, name, value()));
    else set(element, name, value);
  }
  for (const child of children.flat()) {
    if (typeof child === "function") follow(element, child);
    else if (shows(child)) element.append(/** @type {Node | string} */ (child));
  }
  return element;
}

/** @param {HTMLElement} element @param {string} name @param {any} value */
function set(element, name, value) {
  if (value === null || value === undefined || value === false) element.removeAttribute(name);
  // Set styles through the DOM, because the content security policy forbids style attributes.
  else if (name === "style") for (const [key, it] of Object.entries(value)) element.style.setProperty(key, it);
  else if (name === "value") /** @type {HTMLInputElement} */ (element).value = value;
  else element.setAttribute(name, value === true ? "" : String(value));
}

/** @param {Content} it */
const shows = (it) => it !== null && it !== undefined && it !== false && it !== "";

/**
 * Inserts content that changes. It is placed before a marker of its own.
 * @param {Element} parent @param {() => Content | Content[]} read
 */
function follow(parent, read) {
  const mark = document.createComment("");
  parent.append(mark);
  /** @type {ChildNode[]} */
  let shown = [];
  let owned = /** @type {Set<() => void>} */ (new Set());
  onEnd(() => endAll(owned));
  effect(() => {
    const fresh = /** @type {Set<() => void>} */ (new Set());
    onEnd(() => owned === fresh || endAll(fresh));
    const next = [within(reader, fresh, read)].flat().filter(shows).map((it) => (it instanceof Node ? it : new Text(String(it))));
    // Keep equal nodes. They may have the focus or a selection, or the user may be clicking on them.
    const same = next.length === shown.length && next.every((node, at) => node.isEqualNode(shown[at]));
    endAll(same ? fresh : owned);
    if (same) return;
    owned = fresh;
    shown.forEach((node) => node.remove());
    mark.before(...(shown = /** @type {ChildNode[]} */ (next)));
  });
}

/**
 * Keeps one child of `parent` for each item, in order. Each child is built only once and then gets new values, so that
 * it keeps the focus.
 * @template T @param {Element} parent @param {() => T[]} read @param {(item: T) => string | number} key
 * @param {(item: Signal<T>) => Element} build
 */
export function each(parent, read, key, build) {
  /** @type {Map<string | number, {node: Element, item: Signal<T>, end: () => void}>} */
  const rows = new Map();
  effect(() => {
    const items = read();
    const wanted = new Set(items.map(key));
    for (const [id, row] of rows) {
      if (wanted.has(id)) continue;
      row.end();
      row.node.remove();
      rows.delete(id);
    }
    let next = parent.firstElementChild;
    for (const value of items) {
      const row = rows.get(key(value)) ?? make(value, build);
      rows.set(key(value), row);
      row.item.value = value;
      if (row.node === next) next = next.nextElementSibling;
      else parent.insertBefore(row.node, next);
    }
  });
  // The rows must survive each run of this effect. So the owner of the list ends them.
  onEnd(() => rows.forEach((row) => row.end()));
}

/** @template T @param {T} value @param {(item: Signal<T>) => Element} build */
function make(value, build) {
  const item = signal(value);
  const owned = /** @type {Set<() => void>} */ (new Set());
  return { item, node: within(null, owned, () => build(item)), end: () => endAll(owned) };
}
