// The list of subjects, and the subjects and the validation of one topic.

import {optional} from "./api.js";
import {oneTopic} from "./cluster.js";
import {readConfigs, TOPIC} from "./configs.js";
import {address, badge, h, link, muted, stack, tiles, update} from "./dom.js";
import {count, formatName} from "./format.js";
import {topicTabs} from "./page_topics.js";
import {contextOf, listSubjects, readVersion, registryPage, summaryOf} from "./registry.js";
import {Table} from "./table.js";
import {detail, withDetails} from "./table_details.js";

const GUID = "[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}";

/** @typedef {Subject & {details?: VersionSummary | null}} Row */

/** @param {string} title @param {string} emptyText */
function subjectsTable(title, emptyText) {
  /** @type {import("./table.js").Column<Row>[]} */
  const columns = [
    {title: "Subject", value: (s) => s.name, style: "wrap",
      show: (s) => link(s.name, "schemas", "subjects", s.subject)},
    {title: "Context", value: (s) => s.context === "." ? "default" : s.context, style: "wrap",
      show: (s) => s.context === "." ? muted("default") : s.context},
    {title: "State", value: (s) => s.isDeleted ? "soft-deleted" : "live",
      show: (s) => s.isDeleted ? badge("soft-deleted", "warn") : badge("live", "good")},
    detail("Format", (/** @type {VersionSummary} */ v) => formatName(v.schemaType)),
    detail("Latest version", (/** @type {VersionSummary} */ v) => v.version, "number"),
    detail("Id", (/** @type {VersionSummary} */ v) => v.id, "number"),
  ];
  const table = new Table(title, emptyText, columns);
  const show = withDetails(table, async (s) => summaryOf(await readVersion(s.subject, "latest", s.isDeleted)));
  return {element: table.element, show};
}

function findForm() {
  const input = h("input", {name: "id", required: "", pattern: `\\s*([0-9]{1,10}|${GUID})\\s*`,
    placeholder: "Id or GUID", title: "A schema's id or GUID", "aria-label": "Id or GUID"});
  const form = h("form", {class: "find"}, input, h("button", {}, "Open schema"));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    location.hash = address("schemas", input.value.includes("-") ? "guids" : "ids", input.value.trim());
  });
  return form;
}

/** @returns {Page} */
export function subjectsPage() {
  const figures = stack(), table = subjectsTable("All subjects", "There is no subject that you may describe.");
  return registryPage({
    title: "Schemas",
    parts: [figures, table.element],
    async load(problems) {
      const rows = await listSubjects(problems, ""), deleted = rows.filter((s) => s.isDeleted).length;
      update(figures, rows.length > 0 && [tiles([
        ["Live subjects", count(rows.length - deleted)],
        ["Soft-deleted subjects", count(deleted)],
        ["Contexts", count(new Set(rows.map((s) => s.context)).size)],
      ]), findForm()]);
      await table.show(rows);
    },
  });
}

/** @param {Config[]} configs @param {"key" | "value"} part */
function validationOf(configs, part) {
  /** @param {string} name */
  const valueOf = (name) => configs.find((c) => c.name === name)?.value?.trim();
  const mode = valueOf(`${part}.schema.validation.mode`);
  const isOn = mode !== undefined || valueOf(`confluent.${part}.schema.validation`)?.toLowerCase() === "true";
  const strategy = valueOf(`confluent.${part}.subject.name.strategy`)?.split(".").at(-1) ?? "TopicNameStrategy";
  return {part, isOn, isFull: mode === "full", strategy, context: contextOf(configs)};
}

/** @param {string} topic @param {ReturnType<typeof validationOf>} v */
function validationRow(topic, {part, isOn, isFull, strategy, context}) {
  const subject = strategy === "TopicNameStrategy" ? `the subject ${topic}-${part}`
    : `the subject of its record name${strategy === "TopicRecordNameStrategy" ? `, after "${topic}-"` : ""}`;
  const where = context === "." ? subject : `${subject} in the context ${context}`;
  return [
    h("dt", {}, part === "key" ? "Keys" : "Values"),
    h("dd", {}, isOn ? badge(isFull ? "full" : "by id", "good") : badge("off"), " ",
      isOn ? `Each ${part} must name a schema of ${where}${isFull ? ", and must be valid by that schema" : ""}.`
        : `The broker accepts any ${part}.`),
  ];
}

/** @param {string} name @returns {Page} */
export function topicSchemasPage(name) {
  const validation = stack();
  const table = subjectsTable("Subjects", "No subject that you may describe is named after this topic.");
  const page = registryPage({
    title: name,
    parts: [validation, table.element],
    async load(problems) {
      await oneTopic(name);
      const [configs, subjects] = await Promise.all([
        optional(problems, readConfigs(TOPIC, name)), listSubjects(problems, `${name}-`)]);
      const parts = configs ? [validationOf(configs, "key"), validationOf(configs, "value")] : [];
      const hasRecordNames = parts.some((v) => v.strategy === "TopicRecordNameStrategy");
      update(validation, configs && h("section", {class: "card", "aria-label": "Validation"},
        h("div", {class: "bar"}, h("h2", {}, "Validation by the broker")),
        h("dl", {class: "facts"}, parts.flatMap((v) => validationRow(name, v)))));
      // Without that strategy, "orders-eu-value" belongs to the topic "orders-eu", and "orders-shop.Order" to "orders".
      await table.show(subjects.filter((s) => hasRecordNames || !s.name.slice(name.length + 1).includes("-")));
    },
  });
  return {...page, parts: [topicTabs(name, "schemas"), ...page.parts]};
}
