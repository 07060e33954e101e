// The page of the cluster's events: what has happened to nodes, shards, leaders, pins and settings.

import { prose } from './advice.js';
import { call } from './api.js';
import { fromBase64 } from './bytes.js';
import { h, update } from './dom.js';
import { count, dateTime, plural } from './format.js';
import { pinnedTo } from './pin-info.js';
import { href } from './router.js';
import { badge, card, choice, heading, keyText, nodeLink, notice, table } from './widgets.js';

const metaShard = '1';

const subjects = [['', 'All'], ['nodes', 'Nodes'], ['shards', 'Shards'], ['leaders', 'Leaders'], ['pins', 'Pins'], ['settings', 'Settings']];
const subjectOf = (event) => (event.shard_event ? 'shards' : event.pin ? 'pins' : ({ leaders: 'leaders', setting: 'settings' }[event.kind] ?? 'nodes'));
const tones = { silent: 'critical', dead: 'critical', restarted: 'warning', heard: 'good' };

export function show(page) {
  let subject = subjects.find(([value]) => value === page.query.get('show'))?.[0] ?? '';
  const list = eventList(page, null, (event) => !subject || subjectOf(event) === subject);
  function onchange(value) {
    page.setQuery({ show: (subject = value) });
    list.refresh();
  }
  page.root.append(
    heading('Events', 'Recent changes to nodes, shards, leaders, pins and settings.', choice({ label: 'Subject', options: subjects, value: subject, onchange })),
    list.region);
}

/** eventsCard returns a card that follows the events of one node. */
export function eventsCard(page, title, node) {
  return eventList(page, title, (event) => event.node === node || event.source_node === node).region;
}

function eventList(page, title, isShown) {
  const content = h('.stack');
  const region = card(title, content);
  const { refresh } = page.poll({
    region,
    load: (signal) => call('History', { seconds: 60, events: true }, { signal }),
    render: ({ events = [], events_warning: warning }) => update(content, warning && notice('info', prose(warning)), table({
      label: 'Events',
      items: events.filter(isShown).reverse(),
      empty: 'No such events are recorded.',
      columns: [
        { title: 'Time', cell: (event) => dateTime(event.unix * 1000) },
        { title: 'Kind', wide: true, cell: ({ kind }) => badge({ silent: 'unreachable', heard: 'reachable' }[kind] ?? kind, tones[kind]) },
        { title: 'Event', cell: (event) => h('span.wraps', describe(event)) },
      ],
    })),
  });
  return { region, refresh };
}

function describe(event) {
  if (event.shard_event) return describeShards(event);
  const node = nodeLink(event.node, `Node ${event.node}`);
  const observers = `${event.observers?.length > 1 ? 'nodes' : 'node'} ${event.observers?.join(', ')}`;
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
    case 'dead':
      return [node, ' was declared dead.'];
    case 'draining':
      return [node, ' began draining.'];
    case 'decommissioning':
      return [node, ' began decommissioning.'];
    case 'serving':
      return [node, ' is back in service.'];
    case 'pinned':
      return ['The prefix ', keyText(fromBase64(event.pin.prefix), 60), ` was pinned to ${pinnedTo(event.pin)}.`];
    case 'unpinned':
      return ['The prefix ', keyText(fromBase64(event.pin.prefix), 60), ` is no longer pinned to ${pinnedTo(event.pin)}.`];
    case 'leaders':
      return [node, ' took over leadership of ', shards(event), ' from ', nodeLink(event.source_node, `node ${event.source_node}`), '.'];
    case 'setting':
      return ['The ', h('code', event.name), ' setting changed to ', h('code', event.value), '.'];
  }
  return event.kind;
}

// describeShards is for a split, a merge or a change of voters, or for a burst of them.
function describeShards(event) {
  const { shard, right_shard: right, start } = event.shard_event;
  const [source, target] = [event.source_node, event.node].map((id) => nodeLink(id, `node ${id}`));
  const key = () => keyText(fromBase64(start).subarray(1), 60);
  const one = event.count === 1;
  switch (event.kind) {
    case 'split':
      return one ? [shardLink(right, `Shard ${right}`), ' split from ', shardLink(shard), ' at ', key(), '.']
        : ['Splits created ', shards(event), ', the first at ', key(), '.'];
    case 'merge':
      return one ? [`Shard ${right} merged into `, shardLink(shard), ' at ', key(), '.']
        : ['Merges removed ', shards(event, (id) => id), ', the first at ', key(), '.'];
    case 'move':
      return [one ? 'A replica of ' : 'Replicas of ', shards(event), ' moved from ', source, ' to ', target, '.'];
    case 'add-replica':
      return [nodeLink(event.node, `Node ${event.node}`), ' became a voter of ', shards(event), '.'];
    case 'remove-replica':
      return [nodeLink(event.source_node, `Node ${event.source_node}`), ' is no longer a voter of ', shards(event), '.'];
  }
  return event.kind;
}

function shardLink(id, text = id === metaShard ? 'the meta shard' : `shard ${id}`) {
  return h('a', { href: href(`shards/${id}`) }, text);
}

function shards({ shards: ids, count: all }, name = (id) => shardLink(id, id)) {
  if (all === 1) return shardLink(ids[0]);
  return [`${plural(all, 'shard')} (`, ids.map((id, i) => [i > 0 && ', ', name(id)]), all > ids.length && ` and ${count(all - ids.length)} more`, ')'];
}
