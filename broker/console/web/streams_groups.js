// The members, tasks and topology of streams groups, and the partitions that the tasks read.

import {batches, kafka} from "./api.js";
import {h, link, muted, notice} from "./dom.js";
import {ranges} from "./format.js";
import {Table} from "./table.js";

/** @typedef {StreamsMember & {assigned: Assigned[]}} Thread */
/**
 * @typedef {object} StreamsGroup
 * @property {number} errorCode
 * @property {string} state
 * @property {string} assignor
 * @property {Thread[]} members
 * @property {{topic: string, partition: number}[]} sources all partitions of its source and repartition topics
 * @property {Subtopology[]} subtopologies
 * @property {string[]} problems
 */

/** @param {{name: string}[]} topics */
const namesOf = (topics) => topics.map((t) => t.name);

/** @param {Subtopology} s */
const inputsOf = (s) => [...s.sourceTopics, ...namesOf(s.repartitionSourceTopics)];

/**
 * @param {Responses["StreamsGroupDescribe"]["groups"][0]} g
 * @param {Map<string, number>} sizes the partition count of each topic
 * @returns {StreamsGroup}
 */
function groupOf(g, sizes) {
  const subtopologies = g.topology?.subtopologies ?? [];
  const inputs = new Map(subtopologies.map((s) => [s.subtopologyId, inputsOf(s)]));
  // A subtopology has as many tasks as its largest topic has partitions.
  /** @param {Tasks} tasks */
  const partitionsOf = ({subtopologyId, partitions}) => (inputs.get(subtopologyId) ?? []).map((topicName) =>
    ({topicName, partitions: partitions.filter((p) => p < (sizes.get(topicName) ?? 0))}));
  return {
    errorCode: g.errorCode,
    state: g.groupState,
    assignor: g.assignorName ?? "",
    members: g.members.map((m) => ({...m, assigned: m.assignment.activeTasks.flatMap(partitionsOf)})),
    sources: subtopologies.flatMap(inputsOf).flatMap((topic) =>
      Array.from({length: sizes.get(topic) ?? 0}, (_, partition) => ({topic, partition}))),
    subtopologies,
    problems: g.errorCode === 0 && g.errorMessage ? g.errorMessage.split("\n") : [], // see console_call.c
  };
}

/** @param {string[]} ids @param {number} node */
export async function describeStreams(ids, node) {
  const groups = [];
  for (const groupIds of batches(ids)) groups.push(...(await kafka("StreamsGroupDescribe", {groupIds}, node)).groups);
  const inputs = new Set(groups.flatMap((g) => g.topology?.subtopologies ?? []).flatMap(inputsOf));
  /** @type {Map<string, number>} */
  const sizes = new Map();
  for (const topics of batches([...inputs].map((name) => ({name})))) {
    for (const t of (await kafka("Metadata", {topics})).topics) sizes.set(t.name, t.partitions.length);
  }
  return new Map(groups.map((g) => [g.groupId, groupOf(g, sizes)]));
}

/** @param {string[]} problems */
export const problemsNotice = (problems) =>
  problems.length > 0 && notice("warn", h("h2", {}, "Problems"), h("ul", {}, problems.map((p) => h("li", {}, p))));

/** Kafka Streams calls the task of subtopology 1 and partition 4 "1_4". @param {Tasks[]} tasks */
const tasksText = (tasks) => tasks.filter((t) => t.partitions.length > 0)
  .sort((a, b) => a.subtopologyId.localeCompare(b.subtopologyId, "en", {numeric: true}))
  .flatMap((t) => ranges("", t.partitions).trim().split(", ").map((run) => `${t.subtopologyId}_${run}`)).join(", ");

/** @param {string} title @param {keyof TaskAssignment} role @returns {import("./table.js").Column<Thread>} */
const tasksColumn = (title, role) => ({
  title, style: "wrap", value: (m) => tasksText(m.assignment[role]), show(m) {
    const now = tasksText(m.assignment[role]), target = tasksText(m.targetAssignment[role]);
    return [now || muted("–"), now !== target && muted(` (target: ${target || "none"})`)];
  },
});

/** @param {Thread} m */
const endpointOf = ({userEndpoint: e}) => !e ? "" : `${/^[^[].*:|^:/.test(e.host) ? `[${e.host}]` : e.host}:${e.port}`;

/** @returns {Table<Thread>} */
export const threadsTable = () => new Table("Members", "The group has no members that you may see.", [
  {title: "Client", value: (m) => m.clientId, style: "wrap"},
  {title: "Host", value: (m) => m.clientHost},
  {title: "Member id", value: (m) => m.memberId, style: "wrap", show: (m) => muted(m.memberId)},
  {title: "Process", value: (m) => m.processId, style: "wrap"},
  {title: "Endpoint", value: endpointOf, style: "wrap", show: (m) => endpointOf(m) || muted("–")},
  tasksColumn("Active tasks", "activeTasks"),
  tasksColumn("Standby tasks", "standbyTasks"),
]);

/**
 * @param {string} title
 * @param {(s: Subtopology) => string[]} of
 * @returns {import("./table.js").Column<Subtopology>}
 */
const topicsColumn = (title, of) => ({
  title, style: "wrap", value: (s) => of(s).join(" "),
  show: (s) => of(s).length === 0 ? muted("–") : of(s).flatMap((t, i) => [i > 0 && ", ", link(t, "topics", t)]),
});

/** @returns {Table<Subtopology>} */
export const topologyTable = () => new Table("Topology", "The group has no topology that you may see.", [
  {title: "Subtopology", value: (s) => s.subtopologyId, style: "wrap"},
  topicsColumn("Sources", (s) => s.sourceTopics),
  topicsColumn("Repartition sources", (s) => namesOf(s.repartitionSourceTopics)),
  topicsColumn("Repartition sinks", (s) => s.repartitionSinkTopics),
  topicsColumn("Changelogs", (s) => namesOf(s.stateChangelogTopics)),
]);
