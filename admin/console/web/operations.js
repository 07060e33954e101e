// The page of operations: what operators have asked for, and what placement does by itself.

import { placementText } from './advice.js';
import { call } from './api.js';
import { fromBase64 } from './bytes.js';
import { command, commandLine } from './command.js';
import { h, update } from './dom.js';
import { count, dateTime, elapsed, number, plural, sentence, size } from './format.js';
import { href } from './router.js';
import { badge, card, heading, keyText, meter, table } from './widgets.js';

// A scatter starts an operation for every shard, and each shard keeps its last one.
const rowsMax = 50;

export function show(page) {
  const [operations, placement] = [h('.stack'), h('div')];
  const regions = [h('.stack', operations), card('Placement', placement)];
  page.root.append(heading('Operations', ['Moves, merges, drains and decommissions that an operator has started. ',
    h('a', { href: href('events', { show: 'shards' }) }, 'Events'), ' lists the splits, merges and moves that have happened.']), ...regions);

  let listed = 0;
  page.poll({
    region: regions[0],
    every: () => 2000 + listed,
    load: (signal) => call('ListOperations', {}, { signal }),
    render({ operations: all = [] }) {
      listed = all.length;
      update(operations, running(all.filter((op) => op.state === 'running')), ended(all.filter((op) => op.state !== 'running').reverse()));
    },
  });
  page.poll({
    region: regions[1],
    load: (signal) => call('ExplainPlacement', {}, { signal }),
    render: ({ lines = [] }) => update(placement,
      h('p.muted.lead', 'Placement repairs, rebalances, splits and merges shards automatically. These changes are not listed as operations.'),
      h('ul.lines', placementLines(lines.slice(0, rowsMax))), more(lines, 'kiloraft placement explain')),
  });
}

function running(operations) {
  return card('Running', table({
    label: 'Running operations',
    items: operations.slice(0, rowsMax),
    empty: 'No operations are running.',
    columns: [
      { title: 'ID', cell: (op) => op.id },
      { title: 'Operation', cell: describe },
      { title: 'Progress', cell: progress },
      { title: 'Started', wide: true, cell: (op) => time(op.began_unix) },
      { title: 'To cancel', wide: true, cell: (op) => command(commandLine('ops', 'cancel', op.id)) },
    ],
  }), more(operations, 'kiloraft ops list'));
}

function ended(operations) {
  return operations.length > 0 && card('Finished', h('p.muted.lead', 'Only the most recent operation is kept for each shard and node.'), table({
    label: 'Finished operations',
    items: operations.slice(0, rowsMax),
    columns: [
      { title: 'ID', cell: (op) => op.id },
      { title: 'Operation', cell: (op) => [describe(op), op.reason && h('.muted.small', sentence(op.reason))] },
      { title: 'State', cell: (op) => badge(op.state, { done: 'good', failed: 'critical' }[op.state]) },
      { title: 'Started', wide: true, cell: (op) => time(op.began_unix) },
      { title: 'Duration', numeric: true, cell: (op) => (op.ended_unix && op.began_unix ? elapsed(op.ended_unix - op.began_unix).replace(/^0s$/, '<1s') : '–') },
    ],
  }), more(operations, 'kiloraft ops list'));
}

function more(items, line) {
  return items.length > rowsMax && command(line, `${count(items.length - rowsMax)} more are not shown. List all:`);
}

function time(unix) {
  return unix ? h('span.nowrap', dateTime(unix * 1000)) : '–';
}

function shardLink(id, text = `shard ${id}`) {
  return h('a', { href: href(`shards/${id}`) }, text);
}

// describe has the words of package describe.
function describe(op) {
  const shard = shardLink(op.shard);
  switch (op.kind) {
    case 'add-replica':
      return ['Add a replica of ', shard, ` on node ${op.target_node}`];
    case 'remove-replica':
      return ['Remove the replica of ', shard, ` on node ${op.source_node}`];
    case 'move':
      return ['Move the replica of ', shard, ` from node ${op.source_node} to node ${op.target_node}`];
    case 'scatter':
      return ['Scatter ', shard, op.nodes && ` to nodes ${op.nodes.toSorted((a, b) => a - b).join(', ')}, leader on node ${op.nodes[0]}`];
    case 'merge':
      return [`Merge shard ${op.shard} into `, shardLink(op.left_shard), ' at ', keyText(fromBase64(op.border), 32)];
  }
  const kind = op.kind[0].toUpperCase() + op.kind.slice(1);
  return op.node ? `${kind} node ${op.node}` : [`${kind} `, shard];
}

function progress(op) {
  const [done, total] = [number(op.bytes_done), number(op.bytes_total)];
  const left = [op.replicas_left && plural(op.replicas_left, 'replica'), op.leaders_left && plural(op.leaders_left, 'leader')].filter(Boolean);
  return [
    op.progress ? sentence(op.progress) : 'Waiting.',
    total > 0 && h('.gauge', meter(done / total), h('span.muted.small', `${size(done)} of about ${size(Math.max(done, total))}`)),
    left.length > 0 && h('.muted.small', `${left.join(' and ')} left`),
  ];
}

// placementLines returns each text once, with all shards that it is about.
function placementLines(lines) {
  const shardsByText = new Map();
  for (const line of lines) {
    const [, id, text = line] = line.match(/^shard (\d+): (.*)$/s) ?? [];
    shardsByText.set(text, [...(shardsByText.get(text) ?? []), ...(id ? [id] : [])]);
  }
  return Array.from(shardsByText, ([text, ids]) => h('li',
    ids.map((id, i) => [shardLink(id, i === 0 ? `Shard ${id}` : id), i === ids.length - 1 ? ': ' : ', ']), placementText(sentence(text))));
}
