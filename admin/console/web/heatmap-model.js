// What the heat map shows, apart from how it is drawn: the answer to HeatMap as numbers, and its busiest parts.

import { compareBytes, equalBytes, fromBase64, hasPrefix } from './bytes.js';
import { plural } from './format.js';

const separators = [0x2f, 0x3a]; // the node divides rows at / and :
const siblingsMin = 9; // more than the page lists

/** readMap returns the answer to HeatMap with keys as bytes and without omitted fields. */
export function readMap({ timeline, rows = [], events = [], events_omitted = false }) {
  const steps = timeline.steps;
  const rates = (list) => (list ?? new Array(steps).fill(0)).map(Number);
  const startUnix = timeline.start_unix;
  return {
    steps, startUnix, stepSeconds: timeline.step_seconds, missing: timeline.missing_nodes, nodes: timeline.nodes ?? [], eventsOmitted: events_omitted,
    rows: rows.map((row, i) => {
      const [reads, writes] = [rates(row.reads_per_second), rates(row.writes_per_second)];
      return {
        start: fromBase64(row.start), end: rows[i + 1] && fromBase64(rows[i + 1].start), prefix: fromBase64(row.prefix),
        hotKey: row.hot_key && fromBase64(row.hot_key), shard: row.shard, shards: row.shards ?? 0,
        reads, writes, all: reads.map((n, step) => n + writes[step]),
      };
    }),
    events: events.map(({ event, unix, first_row = 0, last_row = 0, count }) => ({
      ...event, unix, count, firstRow: first_row, lastRow: last_row, position: (unix - startUnix) / timeline.step_seconds,
      key: fromBase64(event.start).subarray(1),
    })),
  };
}

/** rowOf returns the index of the row that has a key. */
export function rowOf(map, key) {
  return Math.max(0, map.rows.findLastIndex((row) => compareBytes(row.start, key) <= 0));
}

/** eventText says what has happened. */
export function eventText({ kind, shard, right_shard, source_node, target_node, count }) {
  const text = {
    split: `Shard ${right_shard} split from shard ${shard}`,
    merge: `Shard ${right_shard} merged into shard ${shard}`,
    move: `Shard ${shard} moved from node ${source_node} to node ${target_node}`,
    'add-replica': `Shard ${shard} gained a replica on node ${target_node}`,
    'remove-replica': `Shard ${shard} lost its replica on node ${source_node}`,
  }[kind] ?? `Shard ${shard}: ${kind}`;
  return count > 1 ? `${text}, and ${plural(count - 1, 'other')} like it` : text;
}

/** runs returns the stretches {first, end} of neighbouring items that are the same. */
export function runs(items, same) {
  const found = [];
  items.forEach((item, i) => (i > 0 && same(items[i - 1], item) ? found.at(-1).end++ : found.push({ first: i, end: i + 1 })));
  return found;
}

/** hasBorders reports whether every border of a shard is one of a row. It is not so with many shards. */
export function hasBorders(map) {
  return map.rows.every((row) => row.shards === 1);
}

export const samePrefix = (a, b) => equalBytes(a.prefix, b.prefix);

/** load returns the sum of a row's rates over time. */
export function load(row, kind) {
  return row[kind].reduce((sum, rate) => sum + rate, 0);
}

/** isLeaf reports whether no row has a longer prefix that begins with this one. */
export function isLeaf(map, prefix) {
  return !map.rows.some((row) => row.prefix.length > prefix.length && hasPrefix(row.prefix, prefix));
}

/**
 * busiest returns the parts of the map that have requests, the busiest first. Each row is in one part. A part is {kind, key, rows, load}:
 * the row of a 'hot' key, the rows of a 'prefix', the 'rest' of a prefix that has other parts in it, or a row with its 'start'.
 */
export function busiest(map, kind, shown) {
  const parts = new Map();
  for (const row of map.rows.filter((candidate) => load(candidate, kind) > 0)) {
    const part = row.hotKey ? { kind: 'hot', key: row.hotKey }
      : row.prefix.length <= shown.length ? { kind: 'start', key: row.start }
        : { kind: isLeaf(map, row.prefix) && !map.rows.some((other) => other.hotKey && samePrefix(other, row)) ? 'prefix' : 'rest', key: row.prefix };
    const name = `${part.kind} ${part.key}`;
    if (!parts.has(name)) parts.set(name, { ...part, rows: [], load: 0 });
    parts.get(name).rows.push(row);
    parts.get(name).load += load(row, kind);
  }
  return joinSiblings([...parts.values()], shown).sort((a, b) => b.load - a.load);
}

// joinSiblings makes one part of many prefixes with the same parent and a similar load, like orders/1/ to orders/60/.
function joinSiblings(parts, shown) {
  const parentOf = ({ key }) => key.subarray(0, key.subarray(0, -1).findLastIndex((byte) => separators.includes(byte)) + 1);
  for (const siblings of Map.groupBy(parts.filter((part) => part.kind === 'prefix'), (part) => String(parentOf(part))).values()) {
    const key = parentOf(siblings[0]);
    if (siblings.length < siblingsMin || key.length <= shown.length) continue;
    const median = siblings.map((part) => part.load).sort((a, b) => a - b)[siblings.length >> 1];
    const joined = parts.filter((part) => (siblings.includes(part) && part.load < 3 * median) || (part.kind === 'rest' && equalBytes(part.key, key)));
    parts = parts.filter((part) => !joined.includes(part));
    parts.push({
      kind: parts.some((part) => hasPrefix(part.key, key)) ? 'rest' : 'prefix', key,
      rows: joined.flatMap((part) => part.rows), load: joined.reduce((sum, part) => sum + part.load, 0),
    });
  }
  return parts;
}
