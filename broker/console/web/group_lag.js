// What a consumer group has not processed: its lag, and the records in assigned partitions without a commit.

import {allTopics, EARLIEST, keyOf, LATEST, listOffsets, placesOf} from "./cluster.js";
import {count, sum} from "./format.js";
import {view} from "./view.js";

/** @typedef {{topic: string, partition: number, committed?: number, client?: string}} GroupPartition */
/** @typedef {GroupPartition & {end?: number, lag?: number, waiting?: number, isListed?: boolean}} Progress */
/** @typedef {{known: number, isExact: boolean}} Total */

/**
 * Reads the offsets of the partitions, and returns a function that adds them to one of these partitions.
 * @param {Set<string>} problems
 * @param {GroupPartition[]} partitions
 * @returns {Promise<(p: GroupPartition) => Progress>}
 */
export async function readProgress(problems, partitions) {
  const topics = partitions.length === 0 ? [] : await allTopics();
  const places = topics.flatMap(placesOf), names = new Set(topics.map((t) => t.name));
  /** @param {GroupPartition[]} some @param {number} timestamp */
  function offsetsOf(some, timestamp) {
    const wanted = new Set(some.map((p) => keyOf(p.topic, p.partition)));
    return listOffsets(problems, places.filter((p) => wanted.has(keyOf(p.topic, p.partition))), timestamp);
  }
  const [starts, ends] = await Promise.all([
    offsetsOf(partitions.filter((p) => p.committed === undefined), EARLIEST), offsetsOf(partitions, LATEST)]);
  return (p) => {
    const key = keyOf(p.topic, p.partition), end = ends.get(key), from = p.committed ?? starts.get(key);
    // Stale metadata may name a former leader, whose end offset is too low.
    const left = end === undefined || from === undefined || view.stale ? undefined : Math.max(0, end - from);
    return {...p, end, isListed: names.has(p.topic), [p.committed === undefined ? "waiting" : "lag"]: left};
  };
}

/** @param {(number | undefined)[]} parts @param {boolean} isComplete @returns {Total} */
export const totalOf = (parts, isComplete) =>
  ({known: sum(parts.map((n) => n ?? 0)) ?? 0, isExact: isComplete && !parts.includes(undefined)});

/**
 * A member that has committed nothing may be stuck at the first record. So the lag is exact only if no record waits.
 * @param {Progress[]} rows
 * @param {boolean} isComplete whether the group's commits and its assignment are known
 */
export function totalsOf(rows, isComplete) {
  const committed = rows.filter((p) => p.committed !== undefined);
  const waiting = totalOf(rows.filter((p) => p.committed === undefined && p.isListed).map((p) => p.waiting),
    isComplete);
  const lag = totalOf(committed.map((p) => p.lag), committed.length > 0 && waiting.isExact && waiting.known === 0);
  return {waiting, lag};
}

/** @param {Total | undefined} total */
export const totalText = (total) =>
  total?.isExact ? count(total.known) : total?.known ? `at least ${count(total.known)}` : "–";
