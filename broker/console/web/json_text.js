// Indents and colours JSON by its tokens. Parsing it would round large numbers, reorder keys and drop repeated ones.

import {h} from "./dom.js";

const INDENT_MAX = 32; // deep nesting must not multiply the size
const LINE_DEPTH_MAX = 4; // of the brackets within one line
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s"{}[\],:]+/g;
const STRING = /("[^"\\]*(?:\\.[^"\\]*)*")/;

/** @param {string | undefined} token */
const opens = (token) => token === "{" || token === "[";
/** @param {string | undefined} token */
const closes = (token) => token === "}" || token === "]";

/** True for an object or an array. @param {string} text */
export function isJson(text) {
  try {
    JSON.parse(text);
    return /^\s*[{[]/.test(text);
  } catch {
    return false;
  }
}

/**
 * The object or array that starts at a token, on one line. Undefined if it is neither empty nor narrow enough.
 * @param {string[]} tokens
 * @param {number} first
 * @param {number} width
 */
function oneLine(tokens, first, width) {
  // A list of objects, such as a record's fields, always has one on a line, so that a difference names only that one.
  if (tokens[first + (tokens[first] === "[" ? 1 : 3)] === "{" && !closes(tokens[first + 1])) return undefined;
  let text = "";
  for (let i = first, depth = 0; i < tokens.length; i++) {
    if (depth > LINE_DEPTH_MAX || (i > first + 1 && text.length + tokens[i].length > width)) break;
    text += tokens[i] === "," || tokens[i] === ":" ? tokens[i] + " " : tokens[i];
    depth += Number(opens(tokens[i])) - Number(closes(tokens[i]));
    if (depth === 0) return {text, last: i};
  }
  return undefined;
}

/**
 * @param {string} text for which isJson() holds
 * @param {number} width an inner object or array stays on one line if that line is no longer than this
 */
export function indentedLines(text, width = 0) {
  const tokens = text.match(TOKEN) ?? [], lines = [];
  let depth = 0, line = "";
  for (let i = 0; i < tokens.length; i++) {
    const token = tokens[i], whole = opens(token) ? oneLine(tokens, i, i === 0 ? 0 : width - line.length) : undefined;
    if (whole) {
      line += whole.text;
      i = whole.last;
    } else if (opens(token) || closes(token) || token === ",") {
      lines.push(closes(token) ? line : line + token);
      depth += Number(opens(token)) - Number(closes(token));
      line = "  ".repeat(Math.min(depth, INDENT_MAX)) + (closes(token) ? token : "");
    } else {
      line += token === ":" ? ": " : token;
    }
  }
  return [...lines, line];
}

/** Colours the keys and strings of whole lines of JSON. @param {string} text */
export function coloured(text) {
  return text.split(STRING).map((part, i, parts) =>
    i % 2 === 0 ? part : h("span", {class: parts[i + 1].startsWith(":") ? "json-key" : "json-string"}, part));
}
