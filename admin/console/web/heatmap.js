// The page #/heatmap?show=reads&seconds=900&prefix=P: reads and writes by key and time, and the same in two tables.

import { call } from './api.js';
import { formatKey, parseKey, toBase64 } from './bytes.js';
import { fill, h, update } from './dom.js';
import { clock, elapsed, percent, plural, rate } from './format.js';
import { HeatChart, mark, shardAddress } from './heatmap-chart.js';
import { busiest, eventText, readMap } from './heatmap-model.js';
import { hotKeyLink, sampledBytes } from './hot-keys.js';
import { href } from './router.js';
import { card, choice, heading, keyText, notice, table } from './widgets.js';

export const stylesheet = 'heatmap.css';

const kinds = [['all', 'All'], ['reads', 'Reads'], ['writes', 'Writes']];
const windows = [['60', '1 min'], ['300', '5 min'], ['900', '15 min'], ['0', 'Last hour']]; // 0: as much as the nodes remember
const listedMax = 8;

export function show(page) {
  const chosen = (name, options) => options.find(([value]) => value === page.query.get(name))?.[0];
  let [kind, seconds] = [chosen('show', kinds) ?? 'all', chosen('seconds', windows) ?? '0'];
  const prefixText = page.query.get('prefix') ?? '';
  const parameters = (prefix) => ({ show: kind === 'all' ? '' : kind, seconds: seconds === '0' ? '' : seconds, prefix });
  const zoomAddress = (prefix) => href('heatmap', parameters(formatKey(prefix)));
  let map, polling;

  page.root.append(heading('Heat map', 'Reads and writes by key over time. Click a row to see its shard and hot keys.',
    prefixForm(prefixText, (text) => (location.hash = href('heatmap', parameters(text)))),
    choice({ label: 'Requests', options: kinds, value: kind, onchange: (value) => change(() => (kind = value), render) }),
    choice({ label: 'Time', options: windows, value: seconds, onchange: (value) => change(() => (seconds = value), polling?.refresh) })));

  let prefix;
  try {
    prefix = parsePrefix(prefixText);
  } catch (error) {
    page.root.append(notice('warning', `The prefix is not valid. ${error.message}`));
    return;
  }

  const chart = new HeatChart(page.signal, zoomAddress);
  const [above, below, tables] = [h('.stack'), h('p.muted.small.heat-caption'), h('.columns')];
  const content = h('.stack', { hidden: true }, above, card('', chart.element, below), tables);
  const region = h('.stack', content);
  page.root.append(region);

  function change(set, then) {
    set();
    page.setQuery(parameters(prefixText));
    then?.();
  }

  function render() {
    if (!map) return;
    content.hidden = false;
    update(above, notices(map, kind, prefix, zoomAddress));
    chart.show(map, kind, prefix);
    fill(below, caption(map));
    update(tables, card('Busiest keys', busiestTable(map, kind, prefix, zoomAddress)), card('Splits, merges and moves', eventTable(map)));
  }

  polling = page.poll({
    region,
    every: () => Math.min(Math.max(map?.stepSeconds ?? 0, 3), 10) * 1000,
    load: (signal) => call('HeatMap', { seconds: Number(seconds), prefix: toBase64(prefix), rows: innerWidth < 640 ? 96 : 128 }, { signal }),
    render(answer) {
      map = readMap(answer);
      render();
    },
  });
}

function parsePrefix(text) {
  const prefix = parseKey(text);
  if (prefix.length > sampledBytes.heatMap) throw new Error(`Nodes record only the first ${sampledBytes.heatMap} bytes of a key. Enter a shorter prefix.`);
  return prefix;
}

function prefixForm(value, go) {
  const input = h('input.mono', { type: 'search', name: 'prefix', value, placeholder: 'Filter by prefix', 'aria-label': 'Prefix', autocapitalize: 'none', autocomplete: 'off', spellcheck: 'false' });
  return h('form.heat-prefix', {
    role: 'search',
    onsubmit(event) {
      event.preventDefault();
      go(input.value);
    },
  }, input);
}

function notices(map, kind, prefix, zoomAddress) {
  const gaps = map.nodes.filter((node) => node.gap);
  const quiet = map.rows.every((row) => !row[kind].some(Boolean));
  return [
    prefix.length > 0 && h('p', 'Keys that begin with ', keyText(prefix), '. ', h('a', { href: zoomAddress(new Uint8Array()) }, 'Show all keys'),
      ', or ', h('a', { href: href('keys', { prefix: formatKey(prefix) }) }, 'browse this prefix'), '.'),
    gaps.length > 0 && notice('warning', gaps.slice(0, 5).map(gapText), gaps.length > 5 && `And ${plural(gaps.length - 5, 'other node')}. `,
      'Hatched areas are missing the requests that ', gaps.length === 1 ? 'this node' : 'these nodes', ' served.'),
    quiet && notice('info', `No ${kind === 'all' ? 'reads or writes' : kind} in this period. New requests appear within a few seconds.`),
  ];
}

function gapText({ id, gap, since_unix }) {
  const why = {
    restarted: `restarted at ${clock(since_unix * 1000)}`,
    'not answering': 'is unreachable',
    removed: 'has left the cluster',
  }[gap] ?? gap;
  return `Node ${id} ${why}. `;
}

function caption(map) {
  return `The last ${elapsed(map.steps * map.stepSeconds).replace(/ 0[ms]$/, '')} in steps of ${map.stepSeconds}s. ` +
    'Rows follow the keys in use, so row height does not indicate data size. Rates are estimated from samples.';
}

function busiestTable(map, kind, prefix, zoomAddress) {
  const parts = busiest(map, kind, prefix);
  const total = parts.reduce((sum, part) => sum + part.load, 0);
  const zoom = (key) => h('a', { href: zoomAddress(key) }, keyText(key));
  const names = {
    hot: (key) => ['around', hotKeyLink(key, sampledBytes.heatMap)],
    prefix: (key) => ['under', zoom(key)],
    rest: (key) => ['others under', zoom(key)],
    start: (key) => ['from', key.length > 0 ? keyText(key) : 'the first key'],
  };
  const name = ([word, key]) => [h('span.muted', word, ' '), key];
  const peak = (rows) => Math.max(...rows[0][kind].map((_, step) => rows.reduce((sum, row) => sum + row[kind][step], 0)));
  const shards = ({ key, rows }) => (rows.every((row) => row.shard === rows[0].shard)
    ? h('a', { href: shardAddress(rows[0]) }, rows[0].shard ?? 'find') : h('a', { href: href('shards', { q: formatKey(key) }) }, 'several'));
  return table({
    label: 'Busiest keys', items: parts.slice(0, listedMax), empty: 'No requests in this period.',
    columns: [
      { title: 'Keys', cell: (part) => name(names[part.kind](part.key)) },
      { title: 'Share', numeric: true, cell: (part) => percent(part.load / total) },
      { title: 'Peak', numeric: true, wide: true, cell: (part) => rate(peak(part.rows)) },
      { title: 'Shard', numeric: true, cell: shards },
    ],
  });
}

function eventTable(map) {
  const items = map.events.slice(-listedMax).reverse();
  const earlier = map.events.slice(0, -listedMax).reduce((sum, event) => sum + event.count, 0);
  return [
    table({
      label: 'Splits, merges and moves', items, empty: 'None in this period.',
      columns: [
        { title: 'Time', cell: (event) => clock(event.unix * 1000) },
        { title: 'Change', cell: (event) => [mark(event.kind), h('a', { href: href(`shards/${event.shard}`) }, eventText(event))] },
        { title: 'At key', wide: true, cell: (event) => (event.key.length > 0 ? keyText(event.key, 60) : h('span.muted', 'the first key')) },
      ],
    }),
    (earlier > 0 || map.eventsOmitted) && h('p.muted.small', map.eventsOmitted ? 'Some changes are not shown on the map.' : `The map also shows ${plural(earlier, 'earlier change')}.`),
  ];
}
