// Shows the bytes of a key, a value or a header as JSON, as text or as a hex dump.

import {h, muted} from "./dom.js";
import {count, decodeBase64} from "./format.js";

const PREVIEW_CHARACTERS = 200;
const INDENT_MAX = 32; // deep nesting must not multiply the size
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s"{}[\],:]+/g;

/** Undefined if the bytes are not text. @param {Uint8Array} data @param {boolean} isTruncated */
function textOf(data, isTruncated) {
  if (data.some((byte) => byte < 0x20 && ![0x09, 0x0a, 0x0d, 0x1b].includes(byte))) return undefined;
  try {
    return new TextDecoder("utf-8", {fatal: true, ignoreBOM: true}).decode(data, {stream: isTruncated});
  } catch {
    return undefined;
  }
}

/** @param {string} text */
function isJson(text) {
  try {
    JSON.parse(text);
    return /^\s*[{[]/.test(text);
  } catch {
    return false;
  }
}

/** Indents the tokens as they are. Parsing would round large numbers and drop repeated keys. @param {string} text */
function indented(text) {
  const tokens = text.match(JSON_TOKEN) ?? [];
  let depth = 0;
  const newline = () => "\n" + "  ".repeat(Math.min(depth, INDENT_MAX));
  return tokens.map((token, i) => {
    if (token.startsWith('"')) return h("span", {class: tokens[i + 1] === ":" ? "json-key" : "json-string"}, token);
    if ("{[".includes(token)) {
      depth++;
      return "}]".includes(tokens[i + 1]) ? token : token + newline();
    }
    if ("}]".includes(token)) {
      depth--;
      return "{[".includes(tokens[i - 1]) ? token : newline() + token;
    }
    return token === "," ? token + newline() : token === ":" ? ": " : token;
  });
}

/** @param {Uint8Array} data */
const hex = (data) => [...data].map((byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** @param {Uint8Array} data */
function hexDump(data) {
  const lines = [];
  for (let at = 0; at < data.length; at += 16) {
    const row = data.subarray(at, at + 16);
    const text = [...row].map((byte) => byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : ".").join("");
    lines.push(`${at.toString(16).padStart(8, "0")}  ${hex(row).padEnd(47)}  ${text}`);
  }
  return lines.join("\n");
}

/** One line. @param {Field | null} field */
export function preview(field) {
  if (field === null || field.size === 0) return muted(field === null ? "null" : "empty");
  const data = decodeBase64(field.base64.slice(0, 4 * PREVIEW_CHARACTERS));
  const text = textOf(data, data.length < field.size);
  return text === undefined ? h("code", {class: "muted"}, `binary: ${hex(data.subarray(0, 48))}`)
    : h("code", {}, text.slice(0, PREVIEW_CHARACTERS));
}

/**
 * A heading and all bytes that the node has sent.
 * @param {import("./dom.js").Child[]} title
 * @param {Field | null} field
 */
export function payload(title, field) {
  if (field === null || field.size === 0) return [h("h3", {}, title, " ", preview(field))];
  const data = decodeBase64(field.base64);
  const isTruncated = data.length < field.size;
  const text = textOf(data, isTruncated);
  const kind = text === undefined ? "binary" : isJson(text) ? "JSON" : "text";
  const size = `${count(field.size)} bytes${isTruncated ? `, of which the first ${count(data.length)} are shown` : ""}`;
  return [
    h("h3", {}, title, " ", muted(`${kind}, ${size}`)),
    h("pre", {class: text === undefined ? "hex" : ""},
      text === undefined ? hexDump(data) : kind === "JSON" ? indented(text) : text),
  ];
}
