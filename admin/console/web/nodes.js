// The table of nodes. Only a node itself knows its figures, so a silent one has none.

import { h } from './dom.js';
import { count, elapsed, number, percent, size } from './format.js';
import { href } from './router.js';
import { badge, meter, nodeLink, table, wrappable } from './widgets.js';

export function nodeTable(nodes) {
  const ifLive = (cell) => (node) => (node.live ? cell(node) : '–');
  return h('.nodes', table({
    label: 'Nodes',
    items: nodes,
    columns: [
      { title: 'Node', cell: (node) => h('strong', nodeLink(node.id)) },
      { title: 'Address', cell: (node) => h('.wraps', h('span.mono', wrappable(node.address)), node.name && h('.small', node.name), node.locality && h('.muted.small', node.locality)) },
      { title: 'State', cell: nodeState },
      { title: 'Replicas', numeric: true, wide: true, cell: (node) => h('a', { href: href('shards', { node: node.id }) }, node.live ? count(node.shards) : 'list') },
      { title: 'Leaders', numeric: true, cell: ifLive((node) => count(node.leaders)) },
      { title: 'Store', numeric: true, widest: true, cell: ifLive((node) => size(node.bytes)) },
      { title: 'Disk used', widest: true, cell: ifLive(diskUse) },
      { title: 'CPU used', widest: true, cell: ifLive(({ processors: cpu }) => (cpu ? gauge(number(cpu.used) / cpu.count, `of ${count(cpu.count)}`) : '–')) },
      { title: 'Uptime', numeric: true, cell: ifLive((node) => elapsed(node.uptime_seconds)) },
      { title: 'Version', cell: ifLive((node) => h('span.muted', node.version)) },
    ],
  }));
}

export function nodeState(node) {
  const leaving = node.state && node.state !== 'serving' && badge(node.state, 'info');
  if (node.live) return [leaving || badge('live', 'good'), node.slow_seconds && badge('slow', 'warning')];
  return [badge(node.dead ? 'dead' : 'unreachable', 'critical'), leaving, node.silent_seconds && [' ', h('span.muted.small.nowrap', `for ${elapsed(node.silent_seconds)}`)]];
}

export function diskUse({ capacity_bytes: capacity, available_bytes: available, gauges }) {
  if (!capacity) return '–';
  const pressure = number(gauges?.disk_pressure);
  return gauge(1 - number(available) / number(capacity), `of ${size(capacity)}`, pressure >= 100 ? 'critical' : pressure > 0 ? 'warning' : null);
}

function gauge(fraction, whole, tone) {
  return h('.gauge', meter(fraction, tone), h('span', percent(fraction), ' ', h('span.muted', whole)));
}
