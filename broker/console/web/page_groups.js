// Consumer groups with their members, offsets and lag.

import {batches, check, kafka, optional} from "./api.js";
import {allTopics, describeCluster, fromNodes, keyOf, LATEST, listOffsets, placesOf} from "./cluster.js";
import {badge, link, muted, stack, tiles, update} from "./dom.js";
import {count, decodeBase64, ranges, sum} from "./format.js";
import {numbers, Table} from "./table.js";

const GROUP_ID_NOT_FOUND = 69;

/** @typedef {{topic: string, partition: number, committed?: number}} Commit */
/** @typedef {Member & {assigned: Assigned[]}} GroupMember */

/** @param {string} state */
const stateBadge = (state) =>
  badge(state, state === "Stable" ? "good" : ["Empty", "Dead"].includes(state) ? "" : "warn");

/** @param {string[]} ids @param {number} node */
async function fetchCommits(ids, node) {
  /** @type {Map<string, Commit[]>} */
  const commits = new Map();
  for (const groups of batches(ids.map((groupId) => ({groupId, topics: null})))) {
    for (const g of (await kafka("OffsetFetch", {groups}, node)).groups.filter((one) => one.errorCode === 0)) {
      commits.set(g.groupId, g.topics.flatMap((t) => t.partitions.filter((p) => p.committedOffset >= 0)
        .map((p) => ({topic: t.name, partition: p.partitionIndex, committed: p.committedOffset}))));
    }
  }
  return commits;
}

/** The high watermarks of these partitions. @param {Set<string>} problems @param {Commit[]} commits */
async function endsOf(problems, commits) {
  const wanted = new Set(commits.map((c) => keyOf(c.topic, c.partition)));
  const places = wanted.size === 0 ? [] : (await allTopics()).flatMap(placesOf);
  return listOffsets(problems, places.filter((p) => wanted.has(keyOf(p.topic, p.partition))), LATEST);
}

/** @param {Commit} c @param {Map<string, number>} ends */
function lagOf(c, ends) {
  const end = ends.get(keyOf(c.topic, c.partition));
  return end === undefined || c.committed === undefined ? undefined : Math.max(0, end - c.committed);
}

/** @returns {Page} */
export function groupsPage() {
  /** @type {Table<ListedGroup & {node: number, topics: string[], lag?: number}>} */
  const table = new Table("All groups", "There is no group that you may describe.", [
    {title: "Group", value: (g) => g.groupId, style: "wrap", show: (g) => link(g.groupId || '""', "groups", g.groupId)},
    {title: "State", value: (g) => g.groupState, show: (g) => stateBadge(g.groupState)},
    {title: "Type", value: (g) => g.groupType},
    {title: "Topics", value: (g) => g.topics.join(" "), style: "wrap",
      show: (g) => g.topics.slice(0, 3).join(", ") + (g.topics.length > 3 ? ` and ${g.topics.length - 3} more` : "")},
    {title: "Coordinator", value: (g) => g.node, show: (g) => `node ${g.node}`},
    numbers("Lag", (g) => g.lag),
  ]);
  return {
    title: "Groups",
    parts: [table.element],
    async load(problems) {
      const groups = await fromNodes(problems, (await describeCluster()).serving, async (node) => {
        const r = await kafka("ListGroups", {}, node);
        check(r.errorCode, `list the groups of node ${node}`);
        const commits = await optional(problems, fetchCommits(r.groups.map((g) => g.groupId), node));
        return r.groups.map((g) => ({...g, node, commits: commits?.get(g.groupId) ?? []}));
      });
      table.preview(() => groups.map((g) => ({...g, topics: []})));
      const ends = await endsOf(problems, groups.flatMap((g) => g.commits));
      table.show(groups.map((g) => ({
        ...g,
        topics: [...new Set(g.commits.map((c) => c.topic))],
        lag: g.commits.length > 0 ? sum(g.commits.map((c) => lagOf(c, ends))) : undefined,
      })));
    },
  };
}

/** A classic member's assignment. The group's leader wrote it, so it may be anything. @param {string} base64 */
function parseAssignment(base64) {
  const data = decodeBase64(base64), view = new DataView(data.buffer);
  /** @type {Assigned[]} */
  const assigned = [];
  let at = 2; // after the version
  const int32 = () => view.getInt32((at += 4) - 4);
  try {
    for (let topics = int32(); topics > 0; topics--) {
      const size = view.getUint16(at);
      const topicName = new TextDecoder().decode(data.subarray(at + 2, at += 2 + size));
      const partitions = [];
      for (let left = int32(); left > 0; left--) partitions.push(int32());
      assigned.push({topicName, partitions});
    }
    return assigned;
  } catch {
    return [];
  }
}

/**
 * @param {string} id
 * @param {number} node
 * @returns {Promise<{state: string, assignor: string, members: GroupMember[]}>}
 */
async function describeGroup(id, node) {
  const [modern] = (await kafka("ConsumerGroupDescribe", {groupIds: [id]}, node)).groups;
  if (modern.errorCode !== GROUP_ID_NOT_FOUND) {
    check(modern.errorCode, "describe the group");
    const members = modern.members.map((m) => ({...m, assigned: m.assignment.topicPartitions}));
    return {state: modern.groupState, assignor: modern.assignorName, members};
  }
  const [classic] = (await kafka("DescribeGroups", {groups: [id]}, node)).groups;
  check(classic.errorCode, "describe the group");
  const members = classic.members.map((m) =>
    ({...m, assigned: classic.protocolType === "consumer" ? parseAssignment(m.memberAssignment) : []}));
  return {state: classic.groupState, assignor: classic.protocolData, members};
}

/** The partitions that have an offset or a member. @param {Commit[]} commits @param {GroupMember[]} members */
function partitionsOf(commits, members) {
  /** @type {Map<string, Commit & {client?: string}>} */
  const rows = new Map(commits.map((c) => [keyOf(c.topic, c.partition), c]));
  for (const member of members) {
    for (const {topicName: topic, partitions} of member.assigned) {
      for (const partition of partitions) {
        const key = keyOf(topic, partition);
        rows.set(key, {topic, partition, ...rows.get(key), client: member.clientId});
      }
    }
  }
  return [...rows.values()];
}

/** @param {string} id @returns {Page} */
export function groupPage(id) {
  const figures = stack();
  /** @type {Table<GroupMember>} */
  const members = new Table("Members", "The group has no members that you may see.", [
    {title: "Client", value: (m) => m.clientId, style: "wrap"},
    {title: "Host", value: (m) => m.clientHost},
    {title: "Member id", value: (m) => m.memberId, style: "wrap", show: (m) => muted(m.memberId)},
    {title: "Assignment", style: "wrap",
      value: (m) => m.assigned.map((a) => ranges(a.topicName, a.partitions)).join("; ")},
  ]);
  /** @type {Table<Commit & {client?: string, end?: number, lag?: number}>} */
  const offsets = new Table("Offsets", "The group has no offsets that you may see.", [
    {title: "Partition", value: (c) => `${c.topic}-${c.partition}`, style: "wrap", show: (c) =>
      link(`${c.topic}-${c.partition}`, "topics", c.topic, "records", c.partition, "offset", c.committed ?? 0)},
    {title: "Client", value: (c) => c.client ?? "", style: "wrap", show: (c) => c.client ?? muted("–")},
    numbers("Committed", (c) => c.committed),
    numbers("End offset", (c) => c.end),
    numbers("Lag", (c) => c.lag),
  ]);
  return {
    title: id,
    parts: [figures, members.element, offsets.element],
    async load(problems) {
      const [found] = (await kafka("FindCoordinator", {coordinatorKeys: [id]})).coordinators;
      check(found.errorCode, "describe the group");
      const [group, fetched] = await Promise.all([
        optional(problems, describeGroup(id, found.nodeId)), fetchCommits([id], found.nodeId)]);
      const commits = fetched.get(id) ?? [];
      const rows = partitionsOf(commits, group?.members ?? []);
      members.show(group?.members ?? []);
      offsets.preview(() => rows);
      const ends = await endsOf(problems, rows);
      // A member that has committed nothing may be stuck at the first record.
      const isKnown = commits.length > 0 &&
        rows.every((c) => c.committed !== undefined || ends.get(keyOf(c.topic, c.partition)) === 0);
      update(figures, tiles([
        ["State", group?.state ?? "–"],
        ["Members", count(group?.members.length)],
        ["Lag", count(isKnown ? sum(commits.map((c) => lagOf(c, ends))) : undefined)],
        ["Assignor", group?.assignor || "–"],
        ["Coordinator", `node ${found.nodeId}`],
      ]));
      offsets.show(rows.map((c) => ({...c, end: ends.get(keyOf(c.topic, c.partition)), lag: lagOf(c, ends)})));
    },
  };
}
