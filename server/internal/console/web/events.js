// The page of the cluster's events: what has happened to leaders, nodes and settings.

import { call } from './api.js';
import { h, update } from './dom.js';
import { count, dateTime, plural } from './format.js';
import { href } from './router.js';
import { badge, card, heading, nodeLink, table } from './widgets.js';

const metaShard = '1';

export function show(page) {
  page.root.append(
    heading('Events', ['Recent changes to leaders, nodes and settings. Splits, merges and moves appear in the ', h('a', { href: href('heatmap') }, 'heat map'), '.']),
    eventsCard(page));
}

/** eventsCard returns a card that follows the events, or those of one node. */
export function eventsCard(page, title, node) {
  const content = h('div');
  const region = card(title, content);
  page.poll({
    region,
    load: (signal) => call('History', { seconds: 60, events: true }, { signal }),
    render: ({ events = [] }) => update(content, table({
      label: 'Events',
      items: events.filter((event) => !node || event.node === node || event.source_node === node).reverse(),
      empty: 'No reachable node has recorded any events.',
      columns: [
        { title: 'Time', cell: (event) => dateTime(event.unix * 1000) },
        { title: 'Kind', wide: true, cell: ({ kind }) => badge({ silent: 'unreachable', heard: 'reachable' }[kind] ?? kind, { silent: 'critical', restarted: 'warning', heard: 'good' }[kind]) },
        { title: 'Event', cell: describe },
      ],
    })),
  });
  return region;
}

function describe(event) {
  const node = nodeLink(event.node, `Node ${event.node}`);
  const observers = `${event.observers.length > 1 ? 'nodes' : 'node'} ${event.observers.join(', ')}`;
  switch (event.kind) {
    case 'joined':
      return [node, ' has joined.'];
    case 'restarted':
      return [node, ` has restarted (start ${event.value}).`];
    case 'removed':
      return `Node ${event.node} has left the cluster.`;
    case 'silent':
      return [node, ` became unreachable from ${observers}.`];
    case 'heard':
      return [node, ` is reachable from ${observers} again.`];
    case 'leaders':
      return [node, ' took over leadership of ', shards(event), ' from ', nodeLink(event.source_node, `node ${event.source_node}`), '.'];
    case 'setting':
      return ['The ', h('code', event.name), ' setting changed to ', h('code', event.value), '.'];
  }
  return event.kind;
}

function shards({ shards: ids, count: all }) {
  const link = (id, text) => h('a', { href: href(`shards/${id}`) }, text);
  if (all === 1) return link(ids[0], ids[0] === metaShard ? 'the meta shard' : `shard ${ids[0]}`);
  return [`${plural(all, 'shard')} (`, ids.map((id, i) => [i > 0 && ', ', link(id, id)]), all > ids.length && ` and ${count(all - ids.length)} more`, ')'];
}
