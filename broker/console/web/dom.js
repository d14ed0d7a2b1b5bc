// Builds elements. Invariant: a string becomes a text node or an attribute value, and never markup.

/** @typedef {Node | string | number | null | undefined | false} Child */
/** @typedef {"good" | "warn" | "bad" | "accent" | ""} Tone */

// Control characters and changes of direction could make one name look like another.
// eslint-disable-next-line no-control-regex
const INVISIBLE = /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u061c\u200b\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]/g;

/** @param {string} text */
export function visible(text) {
  return text.replace(INVISIBLE, (c) => "\\u" + c.charCodeAt(0).toString(16).padStart(4, "0"));
}

/**
 * Replaces the children of an element.
 * @template {Element} E
 * @param {E} element
 * @param {...(Child | Child[])} children
 */
export function fill(element, ...children) {
  element.replaceChildren();
  for (const child of children.flat()) {
    if (child !== null && child !== undefined && child !== false) {
      element.append(child instanceof Node ? child : visible(String(child)));
    }
  }
  return element;
}

/**
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag
 * @param {Record<string, string>} attributes
 * @param {...(Child | Child[])} children
 */
export function h(tag, attributes, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return fill(element, ...children);
}

/** @param {...(Child | Child[])} children */
export const stack = (...children) => h("div", {class: "stack"}, ...children);

/** @param {Child} text */
export const muted = (text) => h("span", {class: "muted"}, text);

/** @param {Child} text @param {Tone} tone */
export const badge = (text, tone = "") => h("span", {class: `badge ${tone}`}, text);

/** @param {Tone} tone @param {...(Child | Child[])} children */
export const notice = (tone, ...children) => h("div", {class: `notice ${tone}`}, ...children);

/** @param {string} text @param {() => void} action */
export function button(text, action) {
  const element = h("button", {type: "button"}, text);
  element.addEventListener("click", action);
  return element;
}

/** @param {...(string | number)} parts */
export const address = (...parts) => "#/" + parts.map(encodeURIComponent).join("/");

/** @param {Child} text @param {...(string | number)} parts */
export const link = (text, ...parts) => h("a", {href: address(...parts)}, text);

/** @param {[label: string, value: Child, tone?: Tone][]} items */
export function tiles(items) {
  return h("dl", {class: "tiles"}, items.map(([label, value, tone]) =>
    h("div", {class: "card"}, h("dt", {}, label), h("dd", {class: tone ?? ""}, value))));
}

/**
 * Shows the children unless they are shown already. So a selection survives, and an alert is read out once.
 * @param {HTMLElement} element
 * @param {...(Child | Child[])} children
 */
export function update(element, ...children) {
  const next = fill(/** @type {HTMLElement} */ (element.cloneNode()), ...children);
  if (next.isEqualNode(element)) return;
  const focused = element.contains(document.activeElement) ? document.activeElement?.getAttribute("href") : null;
  element.replaceChildren(...next.childNodes);
  if (focused) [...element.querySelectorAll("a")].find((a) => a.getAttribute("href") === focused)?.focus();
}
