// Where the rows of the heat map go, and the labels of its keys and times.

import { equalBytes, hasPrefix, showKey } from './bytes.js';
import { hasBorders, isLeaf, load, runs, samePrefix } from './heatmap-model.js';
import { sampledBytes } from './hot-keys.js';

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

const hottestLabels = 3;
const tailCharactersMin = 4;

/** keyLabels returns labels {kind, key, text, y} that do not overlap: the hottest keys first, then prefixes, hot keys, and the starts of rows. */
export function keyLabels({ map, kind: requests, tops, prefix: shown }, characters) {
  const labels = [];
  const common = commonPrefix(map, shown);
  function place(kind, key, y, distance, prefix) {
    y = Math.min(Math.max(y, labelHeight / 2), tops.at(-1) - labelHeight / 2);
    if (key.length === 0 || labels.some((label) => Math.abs(label.y - y) < distance)) return false;
    return labels.push({ kind, key, y, prefix });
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

  // A reader takes a label for a part of the prefix whose label is above it.
  let above = shown;
  return labels.sort((a, b) => a.y - b.y).map(({ kind, key, y, prefix }) => {
    const known = kind === 'prefix' ? [common] : [prefix.length > common.length ? common : shown, ...(equalBytes(prefix, above) ? [prefix] : [])];
    if (kind === 'prefix') above = key;
    else if (!hasPrefix(key, above)) above = shown;
    return { kind, key, y, text: labelText(key, prefix, known, characters, kind === 'hot' && key.length >= sampledBytes.heatMap) };
  });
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

// labelText fits a key into so many characters. It leaves out what the reader knows, one prefix after the other, and then the middle,
// of which the key's own prefix loses the least.
function labelText(key, prefix, knownPrefixes, characters, cut) {
  const mark = cut ? '…' : '';
  let text = [...showKey(key), ...mark];
  for (const known of knownPrefixes) {
    if (text.length > characters && known.length > 1 && known.length < key.length && hasPrefix(key, known)) text = ['…', ...showKey(key.subarray(known.length)), ...mark];
  }
  if (text.length <= characters) return text.join('');
  const half = Math.floor(characters / 2) - 1;
  const name = [...showKey(key.subarray(prefix.length)), ...mark].length;
  const head = name < characters - half ? half : Math.max(half, Math.min(text.length - name, characters - 1 - tailCharactersMin));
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
