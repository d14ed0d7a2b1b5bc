// Shows a text, or the difference between two texts, with line numbers. A long one is shown piece by piece.

import {difference} from "./diff.js";
import {badge, button, fill, h, muted} from "./dom.js";
import {count} from "./format.js";
import {coloured} from "./json_text.js";

const PIECE_LINES = 1000;
const PIECE_CHARACTERS = 200000;
const LINE_CHARACTERS_MAX = 2000; // a longer line continues in the next row
const CONTEXT_LINES = 3;

/** @typedef {{lines: string[], isJson: boolean}} Text */

/** @param {Iterator<HTMLElement, void>} rows */
function listing(rows) {
  const body = h("div", {class: "listing"}), more = button("Show more", addPiece);
  const bar = h("div", {class: "bar pager"}, h("span", {}, "There are more lines."), more);
  let next = rows.next();
  function addPiece() {
    for (let n = 0, size = 0; !next.done && n < PIECE_LINES && size < PIECE_CHARACTERS; n++, next = rows.next()) {
      body.append(next.value);
      size += next.value.textContent?.length ?? 0;
    }
    bar.hidden = next.done === true;
  }
  addPiece();
  return [body, bar];
}

/**
 * The style sheet draws the numbers and the sign, so they are not copied with the text.
 * @param {"div" | "ins" | "del"} tag
 * @param {(number | "")[]} numbers
 * @param {string} line
 * @param {(part: string, from: number) => import("./dom.js").Child[]} show
 */
function* rowsOf(tag, numbers, line, show) {
  for (let from = 0, to; from === 0 || from < line.length; from = to) {
    to = from + LINE_CHARACTERS_MAX;
    if ((line.codePointAt(to - 1) ?? 0) > 0xffff) to++; // a surrogate pair stays together
    yield h(tag, {}, numbers.map((n) => h("span", {"data-line": from === 0 ? String(n) : ""})),
      h("code", {}, show(line.slice(from, to), from)));
  }
}

/** @param {Text} text @param {number} index @param {number[]} numbers */
function plainRows(text, index, numbers) {
  const line = text.lines[index];
  return rowsOf("div", numbers, line, text.isJson && line.length <= LINE_CHARACTERS_MAX ? coloured : (part) => [part]);
}

/** @param {Text} text */
export function textListing(text) {
  function* rows() {
    for (let i = 0; i < text.lines.length; i++) yield* plainRows(text, i, [i + 1]);
  }
  return listing(rows());
}

/** Marks the words between the start and the end that two lines share. @param {string} line @param {string} [other] */
function marked(line, other = line) {
  const common = Math.min(line.length, other.length), inWord = /[\w\u0080-\uffff]/;
  let start = 0, tail = 0;
  while (start < common && line[start] === other[start]) start++;
  while (start > 0 && start < common && inWord.test(line[start - 1])) start--;
  while (start + tail < common && line[line.length - 1 - tail] === other[other.length - 1 - tail]) tail++;
  while (tail > 0 && inWord.test(line[line.length - tail])) tail--;
  /** @param {string} part @param {number} from */
  return (part, from) => {
    const a = Math.max(0, start - from), b = Math.max(0, line.length - tail - from), middle = part.slice(a, b);
    return [part.slice(0, a), middle !== "" && h("mark", {}, middle), part.slice(b)];
  };
}

/** @param {Text} before @param {Text} after @param {import("./diff.js").Part[]} parts */
function* differenceRows(before, after, parts) {
  /** The equal lines between two changes. @param {number} from @param {number} to @param {number} shift */
  function* equalRows(from, to, shift) {
    const head = from === 0 ? 0 : CONTEXT_LINES, tail = to === after.lines.length ? 0 : CONTEXT_LINES;
    const hidden = to - from - head - tail;
    for (let y = from; y < to; y++) {
      if (y === from + head && hidden > CONTEXT_LINES) {
        yield h("p", {}, `${count(hidden)} unchanged lines`);
        y += hidden - 1;
      } else {
        yield* plainRows(after, y, [y + shift + 1, y + 1]);
      }
    }
  }
  let next = 0;
  for (const [aFrom, aTo, bFrom, bTo] of parts) {
    const shift = aFrom - bFrom, isPaired = aTo - aFrom === bTo - bFrom;
    yield* equalRows(next, bFrom, shift);
    for (let x = aFrom; x < aTo; x++) {
      const line = before.lines[x];
      yield* rowsOf("del", [x + 1, ""], line, marked(line, isPaired ? after.lines[x - shift] : undefined));
    }
    for (let y = bFrom; y < bTo; y++) {
      const line = after.lines[y];
      yield* rowsOf("ins", ["", y + 1], line, marked(line, isPaired ? before.lines[y + shift] : undefined));
    }
    next = bTo;
  }
  yield* equalRows(next, after.lines.length, before.lines.length - after.lines.length);
}

/** A line of JSON has not changed if it only got a comma, because a member follows it now. @param {Text} text */
const compared = (text) => text.isJson ? text.lines.map((line) => line.replace(/,$/, "")) : text.lines;

/** A card with the changes, or undefined if there are none. @param {string} title @param {Text} before
 * @param {Text} after */
export function differenceCard(title, before, after) {
  const {parts, isCoarse} = difference(compared(before), compared(after));
  if (parts.length === 0) return undefined;
  const removed = parts.reduce((n, p) => n + p[1] - p[0], 0), added = parts.reduce((n, p) => n + p[3] - p[2], 0);
  return fill(h("section", {class: "card", "aria-label": title}),
    h("div", {class: "bar"}, h("h2", {}, title),
      isCoarse && muted("The texts differ so much that some unchanged lines may be shown as changed."),
      h("span", {}, badge(`${count(added)} added`, added > 0 ? "good" : ""),
        badge(`${count(removed)} removed`, removed > 0 ? "bad" : ""))),
    listing(differenceRows(before, after, parts)));
}
