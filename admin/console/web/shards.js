// The list of shards. The node searches, sorts and pages it, so the browser never gets more than a page.

import { call } from './api.js';
import { parseKey, toBase64 } from './bytes.js';
import { h, update } from './dom.js';
import { compact, count, number, plural, size } from './format.js';
import { pinnedTo } from './pin-info.js';
import { href } from './router.js';
import { isID, showShard } from './shard.js';
import { bound, isMeta, leaderOf, members, roleOf, troubles } from './shard-info.js';
import { badge, card, choice, heading, table } from './widgets.js';

export const stylesheet = 'shards.css';

const pageSize = 50;
const typingMilliseconds = 250;
const orders = [['', 'Key'], ['bytes', 'Size'], ['reads', 'Reads'], ['writes', 'Writes']];

export function show(page) {
  if (page.path.length > 0) return showShard(page, page.path[0]);

  const view = readView(page.query);
  const problem = h('p.problem', { role: 'status', id: 'search-problem' });
  const content = h('div');
  const region = card(null, content);
  let allShards; // their number, whatever the view selects

  function change(changes) {
    Object.assign(view, { offset: 0 }, changes);
    page.setQuery({ ...view, offset: view.offset || '' });
    list.refresh();
  }

  async function countAll() {
    allShards = 0;
    allShards = await call('ListShards', { limit: 1 }, { signal: page.signal }).then(({ total }) => number(total), () => undefined); // or the next answer asks again
  }

  let typing;
  const search = h('input.search.mono', {
    type: 'search', value: view.q, placeholder: 'Key, prefix or shard ID', 'aria-label': 'Search by key, prefix or shard ID', 'aria-describedby': problem.id,
    spellcheck: 'false', autocapitalize: 'none',
    oninput() {
      clearTimeout(typing);
      typing = setTimeout(() => page.signal.aborted || change({ q: search.value }), typingMilliseconds);
    },
  });
  const onlyTroubled = h('input', { type: 'checkbox', checked: view.show !== '', onchange: () => change({ show: onlyTroubled.checked ? 'under-replicated' : '' }) });
  page.root.append(
    heading(view.node ? `Shards on node ${view.node}` : 'Shards', view.node ? h('a', { href: href('shards') }, 'Show shards on all nodes') : 'Each shard holds the range from its start key up to its end key.'),
    h('.toolbar.shard-tools', search, h('label.toolbar', onlyTroubled, 'Only under-replicated'),
      h('.toolbar', h('span.muted', 'Sort by'), choice({ label: 'Sort by', options: orders, value: view.order, onchange: (order) => change({ order }) }))),
    problem, region);

  const list = page.poll({
    region,
    every: () => 4000 + (allShards ?? 0), // all leaders report for each list, however few shards it selects
    load: (signal) => find(view, signal),
    render(found) {
      if (!view.q && !view.node && !view.show) allShards = found.total;
      else if (allShards === undefined) countAll();
      update(problem, found.problem);
      search.ariaInvalid = found.problem ? 'true' : null;
      if (found.total > 0 && view.offset >= found.total) return change({ offset: Math.floor((found.total - 1) / pageSize) * pageSize });
      update(content,
        found.byID && h('.by-id', h('h2', 'Matching ID'), shardTable([found.byID], found.silent, view.order, 'The shard with this ID'), h('h2', 'Matching key prefix')),
        shardTable(found.shards, found.silent, view.order, 'Shards', view.show && !view.q ? 'No shard is under-replicated.' : 'No shard matches.'),
        found.total > 0 && pager(view.offset, found.total, (offset) => change({ offset })));
    },
  });
}

// readView returns what the address asks for, without what makes no sense.
function readView(query) {
  const valid = (name, isValid) => (isValid(query.get(name) ?? '') ? (query.get(name) ?? '') : '');
  return {
    q: query.get('q') ?? '',
    node: valid('node', isID),
    show: valid('show', (text) => text === 'under-replicated'),
    order: valid('order', (text) => orders.some(([order]) => order === text)),
    offset: Number(valid('offset', (text) => /^\d{1,9}$/.test(text))),
  };
}

// find looks for the text as a prefix, and as an ID if it may be one: keys can be numbers, too.
async function find(view, signal) {
  let prefix;
  try {
    prefix = toBase64(parseKey(view.q));
  } catch (error) {
    return { shards: [], silent: [], total: 0, problem: error.message };
  }
  const id = view.q.trim().replace(/^(shard\s*|#)/i, '');
  const request = { prefix, node: view.node || undefined, under_replicated: view.show !== '', order: view.order, offset: view.offset, limit: pageSize };
  const [byKey, byID] = await Promise.all([call('ListShards', request, { signal }), isID(id) && call('ListShards', { id }, { signal })]);
  return { shards: byKey.shards ?? [], silent: byKey.silent_nodes ?? [], total: number(byKey.total), byID: byID.shards?.[0] };
}

// In a narrow window the table has one figure: the one that it is sorted by.
function shardTable(shards, silent, order, label, empty) {
  const load = (field) => (shard) => (leaderOf(shard) ? quiet(compact(leaderOf(shard)[field])) : '–');
  return table({
    label,
    items: shards,
    empty,
    columns: [
      { title: 'ID', cell: ({ descriptor: { id } }) => h('a.shard-id', { href: href(`shards/${id}`), 'aria-label': `Shard ${id}` }, id) },
      { title: 'Start', cell: (shard) => [isMeta(shard) ? h('span.muted', '(meta shard)') : bound(shard, 'start', 80), pinMark(shard), h('.narrow', troubles(shard))] },
      { title: 'End', widest: true, cell: (shard) => !isMeta(shard) && bound(shard, 'end', 80) },
      { title: 'State', wide: true, cell: state },
      { title: 'Nodes', cell: (shard) => h('.node-chips', members(shard).map((member) => nodeChip(member.node, roleOf(shard, member), silent.includes(member.node)))) },
      { title: 'Keys', numeric: true, widest: true, cell: (shard) => (isMeta(shard) ? '–' : quiet(count(shard.keys))) },
      { title: 'Size', numeric: true, widest: order === 'reads' || order === 'writes', cell: (shard) => quiet(size(shard.bytes)) },
      { title: 'Reads/s', numeric: true, widest: order !== 'reads', cell: load('reads_per_second') },
      { title: 'Writes/s', numeric: true, widest: order !== 'writes', cell: load('writes_per_second') },
    ],
  });
}

function pinMark({ pin }) {
  return pin && [' ', h('a', { href: href('pins'), title: `Pinned to ${pinnedTo(pin)}` }, badge('pinned', 'info'))];
}

// quiet greys a zero, so that the shards with data or load stand out.
function quiet(text) {
  return /^(0|0 B|<0\.01)$/.test(text) ? h('span.muted', text) : text;
}

function state(shard) {
  const badges = troubles(shard);
  return badges.length > 0 ? badges : badge('serving', 'good');
}

function nodeChip(node, role, isSilent) {
  const text = isSilent ? `${role}, unreachable` : role;
  return h('span.node-chip', { class: isSilent ? 'silent' : role, title: `Node ${node}: ${text}` }, node, h('span.visually-hidden', ` ${text}, `));
}

function pager(offset, total, turn) {
  const button = (text, target, disabled) => h('button', { type: 'button', 'aria-disabled': disabled, onclick: () => disabled || turn(target) }, text);
  return h('.pager',
    h('span.muted', { role: 'status' }, total > pageSize ? `${count(offset + 1)} to ${count(Math.min(offset + pageSize, total))} of ` : '', plural(total, 'shard')),
    h('span.muted.small.wide', { 'aria-hidden': true }, h('span.node-chip.leader', 'n'), 'leader ', h('span.node-chip', 'n'), 'voter ', h('span.node-chip.learner', 'n'), 'learner ',
      h('span.node-chip.silent', 'n'), 'unreachable'),
    total > pageSize && h('.toolbar', button('Previous', Math.max(0, offset - pageSize), offset === 0), button('Next', offset + pageSize, offset + pageSize >= total)));
}
