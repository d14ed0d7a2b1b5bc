// The start offsets of share groups, with their lag and the holders of their oldest locks.

import {batches, call} from "./api.js";
import {keyOf} from "./cluster.js";
import {badge, link, muted} from "./dom.js";
import {count, duration} from "./format.js";
import {totalOf} from "./group_lag.js";
import {numbers, Table} from "./table.js";

/** @typedef {Partial<ShareOffset> & {topic: string, partition: number, holder?: string}} SharePartition */

/** A group whose offsets cannot be read is left out. @param {string[]} ids @param {number} node */
export async function fetchShareOffsets(ids, node) {
  /** @type {Map<string, ShareOffset[]>} */
  const all = new Map();
  for (const groups of batches(ids.map((groupId) => ({groupId, topics: null})))) {
    /** @type {{groups: {groupId: string, errorCode: number, offsets: ShareOffset[]}[]}} */
    const r = await call("share-offsets", {request: {groups}, node});
    for (const g of r.groups.filter((one) => one.errorCode === 0)) all.set(g.groupId, g.offsets);
  }
  return all;
}

/**
 * Names the holders, and adds the assigned partitions that have had no fetch yet.
 * @param {ShareOffset[]} offsets
 * @param {(Member & {assigned: Assigned[]})[]} members
 */
export function sharePartitionsOf(offsets, members) {
  const clients = new Map(members.map((m) => [m.memberId, `${m.clientId} at ${m.clientHost}`]));
  /** @type {Map<string, SharePartition>} */
  const rows = new Map();
  for (const {topicName: topic, partitions} of members.flatMap((m) => m.assigned)) {
    for (const partition of partitions) rows.set(keyOf(topic, partition), {topic, partition});
  }
  for (const p of offsets) {
    const id = p.oldest_holder?.member_id;
    rows.set(keyOf(p.topic, p.partition), {...p, holder: id && (clients.get(id) ?? id)});
  }
  return [...rows.values()];
}

/** @param {SharePartition[]} rows @param {"lag" | "acquired"} field @param {boolean} isComplete */
export const shareTotal = (rows, field, isComplete) => totalOf(rows.map((p) => p[field] ?? undefined), isComplete);

/** @param {SharePartition} p */
const holderText = ({holder, oldest_holder: lock}) => !lock ? muted("–")
  : `${holder} has held offset ${count(lock.offset)} for ${duration(lock.held_ms)} (delivery ${lock.delivery_count})`;

/** @returns {Table<SharePartition>} */
export const shareTable = () => new Table("Start offsets", "The group has no start offsets that you may see.", [
  {title: "Partition", value: (p) => `${p.topic}-${p.partition}`, style: "wrap", show: (p) => [
    link(`${p.topic}-${p.partition}`, "topics", p.topic, "records", p.partition, "offset", p.offset ?? 0),
    p.error ? [" ", badge("state unavailable", "bad")] : ""].flat()},
  numbers("Start offset", (p) => p.offset ?? undefined),
  numbers("Lag", (p) => p.lag ?? undefined),
  numbers("Acquired", (p) => p.acquired ?? undefined),
  numbers("Dead letters pending", (p) => p.dead_letters_pending ?? undefined),
  {title: "Oldest lock", value: (p) => p.oldest_holder?.held_ms, style: "wrap", show: holderText},
]);
