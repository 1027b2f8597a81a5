// Changes elements only where they differ. All that comes from the simulator or from a link is set as text, never as HTML.

const SVG = 'http://www.w3.org/2000/svg';

export const find = id => document.getElementById(id);

/** Sets the text of an element if it is another one: what is read out loud is read once. */
export function write(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

export function set(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    const text = String(value);
    if (element.getAttribute(name) !== text) element.setAttribute(name, text);
  }
}

/** Shows or hides an element. If it has the focus, that goes to `heir`, or else a keyboard would begin at the top again. */
export function reveal(element, isShown, heir) {
  if (element.hidden !== isShown) return;
  if (!isShown && element.contains(document.activeElement)) heir?.focus({ preventScroll: true });
  element.hidden = !isShown;
}

function filled(element, attributes, children) {
  set(element, attributes);
  element.append(...children);
  return element;
}

export const html = (name, attributes = {}, ...children) => filled(document.createElement(name), attributes, children);
export const svg = (name, attributes = {}, ...children) => filled(document.createElementNS(SVG, name), attributes, children);

/** Gives a parent one child for each item, in their order, and keeps a child as long as there is an item with its key. */
export function match(parent, items, keyOf, make, update) {
  const keys = items.map((item, at) => String(keyOf(item, at)));
  const known = new Map();
  for (const child of [...parent.children]) {
    if (keys.includes(child.dataset.key)) known.set(child.dataset.key, child);
    else child.remove();
  }
  items.forEach((item, at) => {
    const child = known.get(keys[at]) ?? make(item);
    set(child, { 'data-key': keys[at] });
    if (parent.children[at] !== child) parent.insertBefore(child, parent.children[at] ?? null);
    update(child, item);
  });
}

/** Gives a parent one child with this tag for each text. */
export const list = (parent, tag, texts) => match(parent, texts, (_, at) => at, () => html(tag), write);

/** Milliseconds or seconds, as a person says it. */
export function span(nanos) {
  if (nanos < 1e6) return `${(nanos / 1e6).toFixed(1)} ms`;
  return nanos < 1e9 ? `${Math.round(nanos / 1e6)} ms` : `${(nanos / 1e9).toFixed(1)} s`;
}

export const capital = text => text.charAt(0).toUpperCase() + text.slice(1);
