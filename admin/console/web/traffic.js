// The charts: rates, latencies and gauges over the last hour, of the cluster or of one node.

import { call } from './api.js';
import { Chart } from './chart.js';
import { fill, h, update } from './dom.js';
import { clock, compact, latency, size } from './format.js';
import { choice } from './widgets.js';

const latencyChart = (title, hint, prefix) => ({ title, hint, format: latency, least: 0.001, lines: [
  { field: `${prefix}read_p99_seconds`, label: 'Read p99', color: '--series-1' },
  { field: `${prefix}read_p50_seconds`, label: 'p50', color: '--series-1', dashed: true },
  { field: `${prefix}write_p99_seconds`, label: 'Write p99', color: '--series-2' },
  { field: `${prefix}write_p50_seconds`, label: 'p50', color: '--series-2', dashed: true },
] });

const charts = [
  { title: 'Requests', hint: 'per second', format: compact, least: 1, summed: true, lines: [
    { field: 'reads_per_second', label: 'Reads', color: '--series-1' },
    { field: 'writes_per_second', label: 'Writes', color: '--series-2' },
    { field: 'errors_per_second', label: 'Failed attempts', color: '--critical', dashed: true },
  ] },
  latencyChart('Latency', 'as seen by clients', 'client_'),
  { title: 'CPU', hint: 'in cores', format: compact, least: 0.1, summed: true, lines: [{ field: 'cpu_cores', label: 'In use', color: '--series-3', filled: true }] },
  { title: 'Stores', hint: 'including all replicas', format: size, least: 1 << 20, binary: true, summed: true, lines: [
    { field: 'disk_bytes', label: 'On disk', color: '--series-4', filled: true },
  ] },
];

const nodeCharts = [
  latencyChart('Shards', 'request latency', ''),
  { title: 'Syncs', hint: 'of the write-ahead log', format: latency, least: 0.001, lines: [{ field: 'sync_seconds', label: 'Mean time', color: '--series-2' }] },
  { title: 'Memory', hint: 'of the process', format: size, least: 1 << 20, binary: true, lines: [
    { field: 'memory_bytes', label: 'Resident', color: '--series-3', filled: true },
  ] },
  { title: 'Leaders', format: compact, least: 1, lines: [{ field: 'leaders', label: 'Shards', color: '--series-1', filled: true }] },
  { title: 'Watches', format: compact, least: 1, lines: [{ field: 'watches', label: 'Open', color: '--series-4', filled: true }] },
];

const periods = [['5m', '5 min'], ['15m', '15 min'], ['', 'Last hour']];
const periodSeconds = new Map([['5m', 300], ['15m', 900]]); // otherwise as much as the nodes remember

/** showTraffic fills a section with the charts and their controls. The address keeps the period and the node, unless there is only one. */
export function showTraffic(page, section, onlyNode) {
  const view = { period: periodSeconds.has(page.query.get('period')) ? page.query.get('period') : '', node: page.query.get('node') ?? '' };
  const change = (changes) => {
    page.setQuery(Object.assign(view, changes));
    history.refresh();
  };
  const nodes = h('select', { 'aria-label': 'Node', onchange: () => change({ node: nodes.value }) }, h('option', { value: '' }, 'All nodes'));
  const drawn = [...charts, ...(onlyNode ? nodeCharts : [])].map((options) => new Chart({ ...options, signal: page.signal }));
  const gaps = h('p.gaps.muted.small');
  const region = h('.stack', h('.charts', drawn.map((chart) => chart.element)), gaps);
  fill(section,
    h('.section-heading', h('h2', 'Traffic'),
      h('.toolbar', !onlyNode && nodes, choice({ label: 'Period', options: periods, value: view.period, onchange: (period) => change({ period }) }))),
    region);

  const history = page.poll({
    region,
    every: 4000,
    load: (signal) => call('History', { seconds: periodSeconds.get(view.period), by_node: Boolean(onlyNode ?? view.node) }, { signal }),
    render({ timeline, cluster = {} }) {
      const node = timeline.nodes?.find(({ id }) => id === (onlyNode ?? view.node)) ?? (onlyNode && { id: onlyNode });
      update(nodes, h('option', { value: '' }, 'All nodes'), timeline.nodes?.map(({ id }) => h('option', { value: id }, `Node ${id}`)));
      nodes.value = node?.id ?? '';
      const times = Array.from({ length: timeline.steps ?? 0 }, (_, i) => timeline.start_unix + i * timeline.step_seconds);
      const incomplete = times.map((_, i) => (node ? typeof node.series?.reads_per_second?.[i] !== 'number' : timeline.missing_nodes?.[i] > 0));
      for (const chart of drawn) chart.show(times, node ? (node.series ?? {}) : cluster, incomplete);
      update(gaps, incomplete.includes(true) && [h('span.shade'), gapsText(node ? [node] : timeline.nodes, !node)]);
    },
  });
}

function gapsText(nodes, summed) {
  const gapWords = { 'not answering': 'unreachable' };
  const reasons = nodes.filter((node) => node.gap).map(({ id, gap, since_unix: since }) =>
    `node ${id}: ${gapWords[gap] ?? gap}${gap === 'restarted' && since ? ` at ${clock(since * 1000)}` : ''}`);
  const why = reasons.length > 0 ? ` (${reasons.join('; ')})` : '';
  return summed ? `Totals are incomplete here${why}. Dots show the total for the remaining nodes.` : `Data is missing here${why}.`;
}
