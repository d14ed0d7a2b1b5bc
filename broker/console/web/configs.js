// The table of the configs of a topic, a node or a group.

import {check, kafka} from "./api.js";
import {badge, h, muted} from "./dom.js";
import {Table} from "./table.js";

export const TOPIC = 2;
export const BROKER = 4;
export const GROUP = 32;
const DEFAULT = 5;
const SOURCES = ["unknown", "topic", "node, dynamic", "cluster, dynamic", "node's file", "default", "other", "other",
  "group"];

/** @param {number} resourceType @param {string} resourceName */
export async function readConfigs(resourceType, resourceName) {
  const node = resourceType === BROKER ? Number(resourceName) : undefined;
  const request = {resources: [{resourceType, resourceName, configurationKeys: null}]};
  const [result] = (await kafka("DescribeConfigs", request, node)).results;
  check(result.errorCode, "describe the configs");
  return result.configs;
}

/**
 * @param {number} resourceType
 * @param {string} resourceName
 * @param {RegExp} keys those that are shown
 * @returns {Pick<Page, "parts" | "load">}
 */
export function configs(resourceType, resourceName, keys = /./) {
  /** @type {Table<Config>} */
  const table = new Table("Configs", "There are no configs.", [
    {title: "Source", value: (c) => c.configSource === DEFAULT ? SOURCES.length : c.configSource,
      show: (c) => badge(SOURCES[c.configSource] ?? "other", c.configSource === DEFAULT ? "" : "accent")},
    {title: "Key", value: (c) => c.name, style: "wrap"},
    {title: "Value", value: (c) => c.value ?? "", style: "wrap",
      show: (c) => c.value === null ? muted(c.isSensitive ? "hidden" : "null") : h("code", {}, c.value)},
  ]);
  return {
    parts: [table.element],
    async load() {
      table.show((await readConfigs(resourceType, resourceName)).filter((c) => keys.test(c.name)));
    },
  };
}
