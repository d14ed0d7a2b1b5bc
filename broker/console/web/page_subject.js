// One subject with its versions, the difference between two of them, and a schema by its id or GUID.

import {optional} from "./api.js";
import {address, badge, fill, h, link, notice, stack, tiles, update} from "./dom.js";
import {count, formatName, time} from "./format.js";
import {indentedLines, isJson} from "./json_text.js";
import {differenceCard, textListing} from "./listing.js";
import {inContext, readVersion, registry, registryPage, splitSubject, summaryOf, unless, wholeList}
  from "./registry.js";
import {Table} from "./table.js";
import {detail, withDetails} from "./table_details.js";

const JSON_WIDTH = 110;

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {{version: number, previous?: number, isDeleted: boolean, details?: VersionSummary | null}} VersionRow */

/** @param {string} text @returns {import("./listing.js").Text} */
function readable(text) {
  return isJson(text) ? {lines: indentedLines(text, JSON_WIDTH), isJson: true}
    : {lines: text === "" ? [] : text.replace(/\r?\n$/, "").split(/\r?\n/), isJson: false};
}

/** @param {Schema} s */
const extrasOf = ({metadata, ruleSet}) => readable(metadata || ruleSet ? JSON.stringify({metadata, ruleSet}) : "");

/** @param {SubjectVersion} v */
const versionLink = (v) => link(`${v.subject}, version ${v.version}`, "schemas", "subjects", v.subject, v.version);

/** @param {string} context @param {number} id */
const idLink = (context, id) => link(id, "schemas", "ids", id, ...context === "." ? [] : [`:${context}:`]);

/**
 * The cards of a schema's text, its references, and its metadata and rules.
 * @param {Child[]} title
 * @param {Schema} s
 * @param {string} context
 * @param {[label: string, value: Child][]} facts
 */
function schemaCards(title, s, context, facts) {
  /** @type {Table<SchemaReference>} */
  const references = new Table("References", "", [
    {title: "Name", value: (r) => r.name, style: "wrap"},
    {title: "Refers to", value: (r) => r.subject, style: "wrap",
      show: (r) => versionLink({subject: inContext(context, r.subject), version: r.version})},
  ]);
  const extras = extrasOf(s);
  references.show(s.references ?? []);
  return [
    h("section", {class: "card", "aria-label": "Schema"},
      h("div", {class: "bar"}, title),
      h("dl", {class: "facts"},
        facts.flatMap(([label, value]) => value ? [h("dt", {}, label), h("dd", {}, value)] : [])),
      textListing(readable(s.schema))),
    Boolean(s.references?.length) && references.element,
    extras.lines.length > 0 && h("section", {class: "card", "aria-label": "Metadata and rules"},
      h("div", {class: "bar"}, h("h2", {}, "Metadata and rules")), textListing(extras)),
  ];
}

/** @param {Set<string>} problems @param {string} subject @returns {Promise<VersionRow[]>} */
async function listVersions(problems, subject) {
  /** @type {(deleted: boolean) => Promise<number[]>} */
  const list = (deleted) => wholeList(problems, "read the subject", ["subjects", subject, "versions"], {deleted});
  const [all, live] = await Promise.all([list(true), unless([404], list(false))]);
  const isLive = new Set(live);
  return all.map((version, i) => ({version, previous: all[i - 1], isDeleted: !isLive.has(version)}));
}

/** @param {string} subject */
function versionsTable(subject) {
  /** @type {import("./table.js").Column<VersionRow>[]} */
  const columns = [
    {title: "Version", value: (v) => v.version,
      show: (v) => link(v.version, "schemas", "subjects", subject, v.version)},
    {title: "State", value: (v) => v.isDeleted ? "soft-deleted" : "live",
      show: (v) => v.isDeleted ? badge("soft-deleted", "warn") : badge("live", "good")},
    detail("Format", (/** @type {VersionSummary} */ v) => formatName(v.schemaType)),
    detail("Id", (/** @type {VersionSummary} */ v) => v.id),
    detail("GUID", (/** @type {VersionSummary} */ v) => h("code", {}, v.guid), "wrap"),
    {title: "Changes", show: ({version, previous}) => previous !== undefined &&
      link(`since version ${previous}`, "schemas", "subjects", subject, previous, version)},
  ];
  const table = new Table("Versions", "The subject has no version.", columns, {descending: true});
  const show = withDetails(table, async (v) => summaryOf(await readVersion(subject, v.version)));
  return {element: table.element, show};
}

/** @param {string} context */
function referrersTable(context) {
  /** @type {import("./table.js").Column<{id: number, details?: SubjectVersion[] | null}>[]} */
  const columns = [
    {title: "Id", value: (r) => r.id, show: (r) => idLink(context, r.id)},
    detail("Subjects", (/** @type {SubjectVersion[]} */ all) => all.map((v) => h("div", {}, versionLink(v))), "wrap"),
  ];
  const table = new Table("Referenced by", "", columns);
  table.element.hidden = true;
  return {element: table.element, show: withDetails(table, ({id}) =>
    registry("read the schema", ["schemas", "ids", id, "versions"], {subject: `:${context}:`, limit: 5}))};
}

/** The subject's own settings, or else those that it inherits. @param {Set<string>} problems @param {string} subject */
function readSettings(problems, subject) {
  /** @type {(path: string) => Promise<{compatibilityLevel?: string, mode?: string} | undefined>} */
  const read = (path) => optional(problems, unless([403], registry(`read the ${path}`, [path, subject],
    {defaultToGlobal: true})));
  return Promise.all([read("config"), read("mode")]);
}

/** @param {string} subject @param {string | number} from @param {string | number} to */
function compareForm(subject, from, to) {
  const inputs = [["from", from], ["to", to]].map(([name, value]) => h("input", {
    type: "number", name: `${name}`, min: "1", required: "",
    value: `${value}`, "aria-label": `Compare ${name} version`,
  }));
  const form = h("form", {class: "find"}, "Version", inputs[0], "to", inputs[1], h("button", {}, "Compare"));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    location.hash = address("schemas", "subjects", subject, ...inputs.map((input) => input.valueAsNumber));
  });
  return form;
}

/** @param {string} subject @param {string} [wanted] the default is the latest version @returns {Page} */
export function subjectPage(subject, wanted) {
  const {context} = splitSubject(subject);
  const figures = h("div", {class: "stack settings"}), cards = stack();
  const referrers = referrersTable(context), versions = versionsTable(subject);
  return registryPage({
    title: subject,
    parts: [figures, cards, referrers.element, versions.element],
    async load(problems) {
      const rows = await listVersions(problems, subject), live = rows.filter((v) => !v.isDeleted);
      const latest = (live.at(-1) ?? rows.at(-1))?.version ?? "latest";
      const [v, [config, mode]] = await Promise.all([
        readVersion(subject, wanted ?? latest), readSettings(problems, subject)]);
      const {previous, isDeleted} = rows.find((row) => row.version === v.version) ?? {};
      update(figures,
        live.length === 0 && notice("warn", "This subject is soft-deleted. Its schemas can still be read by id."),
        tiles([
          ["Format", formatName(v.schemaType)],
          ["Live versions", count(live.length)],
          ["Compatibility", config?.compatibilityLevel ?? "–"],
          ["Mode", mode?.mode ?? "–"],
        ]));
      fill(cards, schemaCards([
        h("h2", {}, `Version ${v.version} `,
          isDeleted ? badge("soft-deleted", "warn") : v.version === latest && badge("latest", "accent")),
        rows.length > 1 && compareForm(subject, previous ?? v.version, previous ? v.version : rows[1].version),
      ], v, context, [
        ["Id", idLink(context, v.id)], ["GUID", v.guid && h("code", {}, v.guid)], ["Registered", v.ts && time(v.ts)],
      ]));
      /** @type {number[] | undefined} */
      const ids = await optional(problems, unless([404], wholeList(problems, "list the referrers",
        ["subjects", subject, "versions", v.version, "referencedby"])));
      referrers.element.hidden = !ids?.length;
      await Promise.all([referrers.show(ids?.map((id) => ({id})) ?? []), versions.show(rows)]);
    },
  });
}

/** @param {Schema} s @returns {import("./listing.js").Text} */
const referencesOf = (s) =>
  ({lines: (s.references ?? []).map((r) => `${r.name}: ${r.subject}, version ${r.version}`), isJson: false});

/** @param {string} subject @param {string} from @param {string} to @returns {Page} */
export function differencePage(subject, from, to) {
  const sides = h("p", {}), cards = stack();
  /** @param {SchemaVersion} v */
  const side = (v) => [link(`version ${v.version}`, "schemas", "subjects", subject, v.version),
    ` (${formatName(v.schemaType)}, id ${v.id})`];
  return registryPage({
    title: subject,
    parts: [h("div", {class: "card bar"}, sides, compareForm(subject, from, to)), cards],
    async load() {
      const [a, b] = await Promise.all([readVersion(subject, from), readVersion(subject, to)]);
      const changes = [
        differenceCard("Schema", readable(a.schema), readable(b.schema)),
        differenceCard("References", referencesOf(a), referencesOf(b)),
        differenceCard("Metadata and rules", extrasOf(a), extrasOf(b)),
      ];
      fill(sides, "Changes from ", side(a), " to ", side(b));
      fill(cards, changes.some(Boolean) ? changes : notice("", a.schema === b.schema
        ? "These versions have the same text." : "The texts of these versions differ only in white space."));
    },
  });
}

/** @param {string} id @param {string} [subject] an id is looked up in the context of this subject @returns {Page} */
export function idPage(id, subject) {
  const cards = stack();
  /** @type {Table<SubjectVersion>} */
  const users = new Table("Subjects", "No subject that you may describe has this schema.", [
    {title: "Version", value: (v) => `${v.subject}, version ${v.version}`, show: versionLink, style: "wrap"},
  ]);
  return registryPage({
    title: `Schema ${id}`,
    parts: [cards, users.element],
    async load(problems) {
      /** @type {Schema} */
      const s = await registry("read the schema", ["schemas", "ids", id], {subject});
      /** @type {SubjectVersion[]} */
      const all = await wholeList(problems, "list its subjects", ["schemas", "ids", id, "versions"],
        {subject, deleted: true});
      const {context} = splitSubject(s.subject);
      fill(cards, schemaCards([h("h2", {}, formatName(s.schemaType))], s, context,
        [["GUID", s.guid && h("code", {}, s.guid)], ["Context", context === "." ? "default" : context]]));
      users.show(all);
    },
  });
}

/** @param {string} guid @returns {Page} */
export function guidPage(guid) {
  const cards = stack();
  return registryPage({
    title: `Schema ${guid}`,
    parts: [cards],
    async load(problems) {
      /** @type {[Schema, {context: string, id: number}[] | undefined]} */
      const [s, ids = []] = await Promise.all([registry("read the schema", ["schemas", "guids", guid]),
        optional(problems, registry("list its ids", ["schemas", "guids", guid, "ids"]))]);
      fill(cards, schemaCards([h("h2", {}, formatName(s.schemaType))], s, splitSubject(s.subject).context,
        ids.map(({context, id}) =>
          ["Id", h("span", {}, idLink(context, id), context !== "." && ` in the context ${context}`)])));
    },
  });
}
