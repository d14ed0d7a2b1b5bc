// The difference between two lists of lines, in bounded time.
//
// Myers' algorithm finds the shortest difference, but takes quadratic time if the lists differ much. In that case the
// lines that occur once in each list split the lists into parts, and the algorithm runs on each part. A part that is
// still too hard counts as replaced. So the result is always correct, but it may not be the shortest.

const EDITS_MAX = 2000; // of one part; the memory grows with its square
const STEPS_MAX = 20000000; // for all parts

/** @typedef {[aFrom: number, aTo: number, bFrom: number, bTo: number]} Part */

class Matcher {
  steps = STEPS_MAX;

  /** Equal lines have equal numbers. @param {Int32Array} a @param {Int32Array} b */
  constructor(a, b) {
    this.a = a;
    this.b = b;
    /** For each line of `a`, its place in `b`, or -1. */
    this.places = new Int32Array(a.length).fill(-1);
  }

  /** Matches the equal lines at both ends. @param {Part} part @returns {Part} the rest */
  trim([aFrom, aTo, bFrom, bTo]) {
    while (aFrom < aTo && bFrom < bTo && this.a[aFrom] === this.b[bFrom]) this.places[aFrom++] = bFrom++;
    while (aFrom < aTo && bFrom < bTo && this.a[aTo - 1] === this.b[bTo - 1]) this.places[--aTo] = --bTo;
    return [aFrom, aTo, bFrom, bTo];
  }

  /** Returns false if the part needs too many edits or steps. @param {Part} part @param {number} stepsKept */
  myers([aFrom, aTo, bFrom, bTo], stepsKept) {
    const n = aTo - aFrom, m = bTo - bFrom;
    /** rounds[d][i] is how far d edits get in `a`, if i of them are deletions. @type {Int32Array[]} */
    const rounds = [];
    if (n === 0 || m === 0) return true;
    for (let d = 0; d <= EDITS_MAX; d++) {
      rounds.push(new Int32Array(d + 1));
      for (let i = 0; i <= d; i++) {
        const from = startOf(rounds, d, i).x, k = 2 * i - d;
        let x = from;
        while (x < n && x - k < m && this.a[aFrom + x] === this.b[bFrom + x - k]) x++;
        rounds[d][i] = x;
        if (x >= n && x - k >= m) return this.trace(rounds, i, aFrom, bFrom);
        if ((this.steps -= 1 + x - from) < stepsKept) return false;
      }
    }
    return false;
  }

  /** @param {Int32Array[]} rounds @param {number} i @param {number} aFrom @param {number} bFrom */
  trace(rounds, i, aFrom, bFrom) {
    for (let d = rounds.length - 1; d >= 0; d--) {
      const start = startOf(rounds, d, i);
      for (let x = start.x; x < rounds[d][i]; x++) this.places[aFrom + x] = bFrom + x - (2 * i - d);
      i = start.i;
    }
    return true;
  }

  /** The longest ordered list of lines that occur once on each side. @param {Part} part */
  anchors([aFrom, aTo, bFrom, bTo]) {
    const inA = onlyPlaces(this.a, aFrom, aTo), inB = onlyPlaces(this.b, bFrom, bTo);
    /** @typedef {{x: number, y: number, previous: Anchor | undefined}} Anchor */
    /** The best end of a list of each length. @type {Anchor[]} */
    const ends = [];
    for (const [line, x] of inA) {
      const y = inB.get(line) ?? -1;
      if (x < 0 || y < 0) continue;
      let low = 0;
      for (let high = ends.length; low < high;) {
        const middle = (low + high) >> 1;
        if (ends[middle].y < y) low = middle + 1;
        else high = middle;
      }
      ends[low] = {x, y, previous: ends[low - 1]};
    }
    const list = [];
    for (let anchor = ends.at(-1); anchor; anchor = anchor.previous) list.push(anchor);
    return list.reverse();
  }
}

/** Where the last edit of a path leads, and the path's index before it. @param {Int32Array[]} rounds
 * @param {number} d @param {number} i */
function startOf(rounds, d, i) {
  if (d === 0) return {x: 0, i};
  const before = rounds[d - 1];
  return i === 0 || (i < d && before[i - 1] < before[i]) ? {x: before[i], i} : {x: before[i - 1] + 1, i: i - 1};
}

/** A line that is repeated has the place -1. @param {Int32Array} lines @param {number} from @param {number} to */
function onlyPlaces(lines, from, to) {
  /** @type {Map<number, number>} */
  const places = new Map();
  for (let i = from; i < to; i++) places.set(lines[i], places.has(lines[i]) ? -1 : i);
  return places;
}

/**
 * Returns the parts that differ, in their order. `isCoarse` says that some of them may contain equal lines.
 * @param {string[]} before
 * @param {string[]} after
 */
export function difference(before, after) {
  /** @type {Map<string, number>} */
  const numbers = new Map();
  /** @param {string} line */
  const numberOf = (line) => numbers.get(line) ?? numbers.set(line, numbers.size).size - 1;
  const matcher = new Matcher(Int32Array.from(before, numberOf), Int32Array.from(after, numberOf));
  const all = matcher.trim([0, before.length, 0, after.length]);
  let isCoarse = false;
  if (!matcher.myers(all, STEPS_MAX / 2)) {
    let [aFrom, , bFrom] = all;
    for (const {x, y} of [...matcher.anchors(all), {x: all[1], y: all[3]}]) {
      if (!matcher.myers(matcher.trim([aFrom, x, bFrom, y]), 0)) isCoarse = true;
      if (x < all[1]) matcher.places[x] = y;
      [aFrom, bFrom] = [x + 1, y + 1];
    }
  }
  /** @type {Part[]} */
  const parts = [];
  for (let x = 0, aFrom = 0, bFrom = 0; x <= before.length; x++) {
    const y = x < before.length ? matcher.places[x] : after.length;
    if (y < 0) continue;
    if (x > aFrom || y > bFrom) parts.push([aFrom, x, bFrom, y]);
    [aFrom, bFrom] = [x + 1, y + 1];
  }
  return {parts, isCoarse};
}
