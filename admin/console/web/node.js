// The page of one node. Its charts, its events and what its peers say of it outlast the node.

import { placementText } from './advice.js';
import { call } from './api.js';
import { h, update } from './dom.js';
import { eventsCard } from './events.js';
import { count, elapsed, latency, number, sentence, size } from './format.js';
import { diskUse, nodeState } from './nodes.js';
import { href } from './router.js';
import { isID } from './shard.js';
import { showTraffic } from './traffic.js';
import { badge, card, facts, heading, nodeLink, notice, table } from './widgets.js';

export const stylesheet = 'overview.css';

export function show(page) {
  const [id = ''] = page.path;
  const back = h('a.button', { href: href('overview') }, 'All nodes');
  if (!isID(id)) return page.root.append(heading('No such node', null, back), notice('info', 'A node ID must be a number, such as 3.'));

  const [content, traffic] = [h('.stack'), h('section.stack.traffic')];
  const region = h('.stack', content);
  page.setTitle(`Node ${id}`);
  page.root.append(heading(`Node ${id}`, null, back), region, traffic, eventsCard(page, 'Events', id));
  showTraffic(page, traffic, id);
  page.poll({
    region,
    every: 3000,
    load: (signal) => call('ListNodes', {}, { signal }),
    render({ nodes = [] }) {
      const node = nodes.find((n) => n.id === id);
      if (!node) return update(content, notice('info', `The cluster has no node ${id}.`));
      update(content,
        h('.columns', card('State', summary(node)), card('Peer connections', links(node, nodes.filter((n) => n !== node)))),
        node.live && h('.columns', card('Memory', memory(node.gauges ?? {})), card('Watches', watches(node.gauges ?? {}))));
    },
  });
}

function summary(node) {
  const stall = number(node.gauges?.disk_stall_seconds);
  const replicas = h('a', { href: href('shards', { node: node.id }) }, node.live ? count(node.shards) : 'list');
  return facts(
    ['State', [nodeState(node), node.gauges?.catching_up > 0 && badge('catching up', 'warning')]],
    node.outlook && ['What to expect', placementText(sentence(node.outlook))],
    ['Address', [h('span.mono', node.address), node.name && ` (${node.name})`, node.locality && h('span.muted', ` in ${node.locality}`)]],
    ['Replicas', [replicas, node.live && `, of which it leads ${count(node.leaders)}`]],
    node.live && ['Disk', [diskUse(node), stall > 0 && badge(`stalled for ${elapsed(stall)}`, 'critical')]],
    node.live && ['Uptime', [elapsed(node.uptime_seconds), h('span.muted', ` since start ${count(node.incarnation)}`)]],
    node.live && ['Version', node.version]);
}

function links(node, peers) {
  return table({
    label: 'Peer connections',
    items: peers,
    empty: 'This is the only node.',
    columns: [
      { title: 'Peer', cell: (peer) => nodeLink(peer.id, `Node ${peer.id}`) },
      { title: 'Round trip to peer', cell: (peer) => link(node, peer) },
      { title: 'From peer', cell: (peer) => link(peer, node) },
    ],
  });
}

// link returns what source says of its link to target.
function link(source, target) {
  const [broken, slow, trip] = [source.broken_links, source.slow_peers, source.round_trips].map((list) => list?.find(({ node }) => node === target.id));
  if (broken) return [broken.relay ? badge(`through node ${broken.relay}`, 'warning') : badge('no response', 'critical'), ` for ${elapsed(broken.seconds)}`];
  return [trip && target.live ? latency(trip.nanoseconds / 1e9) : '–', slow && [' ', badge('slow', 'warning')]];
}

// gaugeFacts leaves out the gauges that a node has not reported.
function gaugeFacts(gauges, format, rows) {
  return facts(...Object.entries(rows).map(([name, title]) => name in gauges && [title, format(gauges[name])]));
}

function memory(gauges) {
  return gaugeFacts(gauges, size, {
    block_cache_bytes: 'Block cache', memtable_bytes: 'Memtables', count_index_bytes: 'Key count index', watch_ring_bytes: 'Watch event buffers',
    proposal_bytes: 'Proposals', incoming_bytes: 'Received raft messages',
  });
}

function watches(gauges) {
  const shard = number(gauges.watches_held_back_shard);
  return [
    h('p.muted.lead', 'Watches on the shards that this node leads. A watch counts once per shard.'),
    gaugeFacts(gauges, count, { watches: 'Open', watches_behind: 'Lagging', watches_held_back: 'Blocked by writes' }),
    shard > 0 && h('p', h('a', { href: href(`shards/${shard}`) }, `Shard ${shard}`), ` has been blocking watches for ${latency(gauges.watches_held_back_seconds)}.`),
  ];
}
