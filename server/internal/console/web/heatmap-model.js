// What the heat map shows, apart from how it is drawn: the answer to HeatMap as numbers, the colours, and where rows and labels go.

import { compareBytes, equalBytes, formatKey, fromBase64, hasPrefix } from './bytes.js';
import { plural } from './format.js';
import { sampledBytes } from './hot-keys.js';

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
    split: `Shard ${right_shard} split off shard ${shard}`,
    merge: `Shard ${right_shard} merged into shard ${shard}`,
    move: `Shard ${shard} moved from node ${source_node} to node ${target_node}`,
    'add-replica': `Shard ${shard} got a replica on node ${target_node}`,
    'remove-replica': `Shard ${shard} lost its replica on node ${source_node}`,
  }[kind] ?? `Shard ${shard}: ${kind}`;
  return count > 1 ? `${text}, and ${plural(count - 1, 'other')} like it` : text;
}

// Lightness alone orders the colours, so the colour-blind read them, too. The hottest stands out most from the page.
const ramps = {
  dark: ['#231a4a', '#451577', '#721f81', '#9f2f7f', '#cd4071', '#f1605d', '#fd9567', '#fec98d', '#fcfdbf'],
  light: ['#fdf3cf', '#fedd9f', '#feb47b', '#fb8761', '#e9576a', '#b93a7b', '#862781', '#55137d', '#221150'],
};

/** colorScale returns a logarithmic scale over at most three powers of ten: {low, high, stops, fraction(rate), color(rate)}. */
export function colorScale(map, kind, dark) {
  let [least, high] = [Infinity, 0];
  for (const row of map.rows) {
    for (const rate of row[kind]) if (rate > 0) [least, high] = [Math.min(least, rate), Math.max(high, rate)];
  }
  high ||= 10;
  const low = Math.min(Math.max(least, high / 1000), high / 10);
  const stops = ramps[dark ? 'dark' : 'light'];
  const channels = stops.map((stop) => [1, 3, 5].map((at) => parseInt(stop.slice(at, at + 2), 16)));
  const fraction = (rate) => Math.min(1, Math.max(0, Math.log(rate / low) / Math.log(high / low)));
  function color(rate) {
    const at = fraction(rate) * (stops.length - 1);
    const i = Math.min(Math.floor(at), stops.length - 2);
    return channels[i].map((value, c) => value + (channels[i + 1][c] - value) * (at - i));
  }
  return { low, high, stops, fraction, color };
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

const samePrefix = (a, b) => equalBytes(a.prefix, b.prefix);

export const labelHeight = 16;

/** rowTops returns where each row begins, and where the last ends. Small prefixes and shards get room for a label while there is some. */
export function rowTops(map, height) {
  const borders = hasBorders(map);
  const bands = runs(map.rows, (a, b) => samePrefix(a, b) && (!borders || a.shard === b.shard));
  const least = Math.min(labelHeight, (0.6 * height) / bands.length);
  let perRow = height / map.rows.length;
  const heightOf = (band) => Math.max(least, (band.end - band.first) * perRow);
  for (let i = 0; i < 20; i++) perRow *= height / bands.reduce((sum, band) => sum + heightOf(band), 0);
  const tops = [0];
  for (const band of bands) {
    for (let i = band.first; i < band.end; i++) tops.push(tops.at(-1) + heightOf(band) / (band.end - band.first));
  }
  return tops.map((top) => Math.round((top * height) / tops.at(-1)));
}

/** prefixBands returns the stretches of rows whose prefix says more than the one that the map shows. */
export function prefixBands(map, shown) {
  return runs(map.rows, samePrefix).map((band) => ({ ...band, prefix: map.rows[band.first].prefix })).filter((band) => band.prefix.length > shown.length);
}

// load returns the sum of a row's rates over time.
function load(row, kind) {
  return row[kind].reduce((sum, rate) => sum + rate, 0);
}

// isLeaf reports whether no row has a longer prefix that begins with this one.
function isLeaf(map, prefix) {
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
  return [...parts.values()].sort((a, b) => b.load - a.load);
}

const hottestLabels = 3;

/** keyLabels returns labels {kind, key, text, y} that do not overlap: the hottest keys first, then prefixes, hot keys, and the starts of rows. */
export function keyLabels({ map, kind: requests, tops, prefix: shown }, characters) {
  const labels = [];
  const common = commonPrefix(map, shown);
  function place(kind, key, y, distance, known) {
    y = Math.min(Math.max(y, labelHeight / 2), tops.at(-1) - labelHeight / 2);
    if (key.length === 0 || labels.some((label) => Math.abs(label.y - y) < distance)) return false;
    return labels.push({ kind, key, y, text: labelText(key, [common, known], characters, kind === 'hot' && key.length >= sampledBytes.heatMap) });
  }
  const middle = (first, end) => (tops[first] + tops[end]) / 2;
  const close = labelHeight - 3;
  const hot = map.rows.filter((row) => row.hotKey).sort((a, b) => load(b, requests) - load(a, requests));
  const placeHot = (row) => place('hot', row.hotKey, middle(map.rows.indexOf(row), map.rows.indexOf(row) + 1), close, row.prefix);

  hot.slice(0, hottestLabels).forEach(placeHot);
  for (const { first, end, prefix } of prefixBands(map, shown).sort((a, b) => tops[b.end] - tops[b.first] - (tops[a.end] - tops[a.first]))) {
    if (end - first === 1 && (map.rows[first].hotKey || !isLeaf(map, prefix))) continue; // its hot key or its start says more
    let y = Math.min(tops[first] + labelHeight / 2, middle(first, end));
    while (y < tops[end] && !place('prefix', prefix, y, close, common)) y += 2;
  }
  hot.slice(hottestLabels).forEach(placeHot);
  map.rows.forEach((row, i) => {
    const tall = tops[i + 1] - tops[i] >= labelHeight - 6;
    place('start', row.start, tall ? middle(i, i + 1) : tops[i], tall ? close : 2 * labelHeight, row.prefix);
  });
  return labels.sort((a, b) => a.y - b.y);
}

// commonPrefix returns the longest prefix that nearly all rows have, like /registry/. It tells no label from another.
function commonPrefix(map, shown) {
  const { prefix } = map.rows[map.rows.length >> 1];
  for (let length = prefix.length; length > shown.length; length--) {
    const candidate = prefix.subarray(0, length);
    const endsAName = '/:'.includes(String.fromCharCode(prefix[length - 1]));
    if (endsAName && map.rows.filter((row) => hasPrefix(row.start, candidate)).length >= 0.9 * map.rows.length) return candidate;
  }
  return shown;
}

// labelText fits a key into so many characters. It leaves out what the reader knows, one prefix after the other, and then the middle.
function labelText(key, knownPrefixes, characters, cut) {
  const mark = cut ? '…' : '';
  let text = [...formatKey(key), ...mark];
  for (const known of knownPrefixes) {
    if (text.length > characters && known.length > 1 && known.length < key.length && hasPrefix(key, known)) text = ['…', ...formatKey(key.subarray(known.length)), ...mark];
  }
  if (text.length <= characters) return text.join('');
  const head = Math.floor(characters / 2) - 1;
  return [...text.slice(0, head), '…', ...text.slice(head + 1 - characters)].join('');
}

/** timeTicks returns round times {unix, fraction} at least 90 pixels apart, and whether they need seconds. */
export function timeTicks(map, width) {
  const length = map.steps * map.stepSeconds;
  const interval = [5, 10, 15, 30, 60, 120, 300, 600, 900].find((seconds) => (seconds / length) * width >= 90) ?? 1800;
  const ticks = [];
  for (let unix = Math.ceil(map.startUnix / interval) * interval; unix <= map.startUnix + length; unix += interval) {
    ticks.push({ unix, fraction: (unix - map.startUnix) / length });
  }
  return { ticks, seconds: interval < 60 };
}
