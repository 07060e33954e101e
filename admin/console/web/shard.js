// The page of one shard: its span and load, its hot keys, its replicas, and why placement keeps them where they are.

import { placementText } from './advice.js';
import { call } from './api.js';
import { formatKey, fromBase64 } from './bytes.js';
import { command, commandLine } from './command.js';
import { h, update } from './dom.js';
import { count, elapsed, number, percent, plural, rate, sentence, size } from './format.js';
import { hotKeyLink, sampledBytes } from './hot-keys.js';
import { ancestorsOf, covers, nextKey, prefixSpan } from './keys-spans.js';
import { pinnedTo } from './pin-info.js';
import { href } from './router.js';
import { bound, isMeta, leaderOf, members, roleOf, troubles, userKey } from './shard-info.js';
import { badge, card, facts, heading, keyText, meter, nodeLink, notice, table } from './widgets.js';

/** isID reports whether a text can be the ID of a shard or a node. */
export function isID(text) {
  return /^[1-9]\d{0,18}$/.test(text);
}

export function showShard(page, id) {
  const back = h('a.button', { href: href('shards') }, 'All shards');
  if (!isID(id)) return page.root.append(heading('No such shard', null, back), notice('info', 'A shard ID must be a number, such as 7.'));

  const content = h('.stack');
  const region = h('.stack', content);
  page.setTitle(`Shard ${id}`);
  page.root.append(heading(`Shard ${id}`, null, back), region);
  page.poll({
    region,
    every: 3000,
    async load(signal) {
      const shard = (await call('ListShards', { id }, { signal })).shards?.[0];
      return { shard, explanation: shard && (await call('ExplainPlacement', { shard: id }, { signal })) };
    },
    render({ shard, explanation }) {
      if (!shard) return update(content, notice('info', `Shard ${id} was not found on any reachable node. It may have been merged into the preceding shard.`));
      update(content,
        h('.columns', card('Keys and load', summary(shard)), card('Hot keys', hotKeys(shard))),
        card('Replicas', replicas(shard)),
        h('.columns', card('Placement', placement(explanation)), card('Commands', commands(shard, explanation))));
    },
  });
}

function summary(shard) {
  const { epoch = {}, mergeable, start } = shard.descriptor;
  const leader = leaderOf(shard);
  const meta = isMeta(shard);
  const badges = troubles(shard);
  const hasBorder = !meta && userKey(start).length > 0;
  return facts(
    ['State', [badges.length > 0 ? badges : badge('serving', 'good'), leader?.asleep && h('span.muted', ' asleep until its next write')]],
    meta && ['Contents', 'Cluster metadata: nodes, shards, settings, users and leases.'],
    !meta && ['Start', [bound(shard, 'start', 256), hasBorder && !mergeable && [' ', h('span', { title: 'Placement never merges across this boundary.' }, badge('kept'))]]],
    !meta && ['End', bound(shard, 'end', 256)],
    shard.pin && ['Pin', [h('a', { href: href('pins') }, keyText(fromBase64(shard.pin.prefix))), ` is pinned to ${pinnedTo(shard.pin)}`]],
    ['Size', meta ? size(shard.bytes) : [`about ${size(shard.bytes)} in `, h('a', { href: keysOf(shard) }, plural(shard.keys, 'key'))]],
    leader && ['Reads', [rate(leader.reads_per_second), h('span.muted', ' at the leader')]],
    leader && ['Writes', [rate(leader.writes_per_second), h('span.muted', ` with ${size(leader.bytes_written_per_second)}/s`)]],
    ['Revision', count(shard.revision)],
    ['Epoch', [`${count(epoch.version)}.${count(epoch.conf_version)}`, shard.term && h('span.muted', ` in term ${count(shard.term)}`)]],
    leader?.split_reason && ['Split', splitText(leader)],
    leader?.old_parts && ['Blocked', blockedText(leader.old_parts)],
    leader?.sweeps && ['Deleting', `${plural(leader.sweeps.length, 'large delete')} in progress`]);
}

// keysOf returns the address of the tree at the shard's start, within the longest prefix that has all its keys.
function keysOf({ descriptor }) {
  const [start, end] = [userKey(descriptor.start), userKey(descriptor.end)];
  const span = { start, end: end.length > 0 ? end : null };
  const prefix = ancestorsOf(nextKey(start), '/'.charCodeAt(0)).findLast((ancestor) => ancestor.length === 0 || covers([prefixSpan(ancestor)], span));
  return href('keys', { prefix: formatKey(prefix), from: start.length > prefix.length ? formatKey(start) : '' });
}

function splitText({ split_reason: reason, split_key: key, split_refusal: refusal }) {
  return key ? [`Because of its ${reason}, at `, keyText(userKey(key))] : `Needed because of its ${reason}, but ${refusal}.`;
}

function blockedText({ count: parts, oldest, keys }) {
  return [`${plural(parts, 'transaction')} unresolved for ${elapsed(oldest?.age_seconds)}`, keys && [', at ', keyText(userKey(keys[0].start))]];
}

// sampledRateMin is that of package maintenance.
const sampledRateMin = 5;

function hotKeys(shard) {
  const leader = leaderOf(shard);
  const all = number(leader?.reads_per_second) + number(leader?.writes_per_second);
  const fraction = (hot) => Math.min(1, number(hot.per_second) / all || 0);
  const link = (key) => (isMeta(shard) ? keyText(key) : hotKeyLink(key, sampledBytes.shard));
  return table({
    label: 'Hot keys',
    items: leader?.hot_keys ?? [],
    empty: !leader ? 'Hot keys are unavailable while the shard has no leader.' : all < sampledRateMin ? `Keys are sampled only when the leader serves at least ${sampledRateMin} requests per second.`
      : 'No hot keys found. Sampling takes a few seconds and excludes scans and multi-key batches.',
    columns: [
      { title: 'Key', cell: (hot) => link(userKey(hot.key)) },
      { title: 'Requests', numeric: true, cell: (hot) => rate(hot.per_second) },
      { title: 'Share', wide: true, cell: (hot) => h('.gauge', meter(fraction(hot)), percent(fraction(hot))) },
    ],
  });
}

function replicas(shard) {
  const leader = leaderOf(shard);
  const items = members(shard).map((member) => ({
    member,
    report: shard.replicas?.find((r) => r.replica === member.id),
    progress: leader?.progress?.find((p) => p.replica === member.id),
  }));
  const reported = (cell) => ({ report }) => (report ? cell(report) : '–');
  return table({
    label: 'Replicas',
    items,
    columns: [
      { title: 'Node', cell: ({ member }) => nodeLink(member.node) },
      { title: 'Role', cell: ({ member }) => roleOf(shard, member) },
      { title: 'State', cell: (item) => replicaState(item, leader) },
      { title: 'Replica', numeric: true, widest: true, cell: ({ member }) => member.id },
      { title: 'Term', numeric: true, widest: true, cell: reported((r) => count(r.term)) },
      { title: 'Last index', numeric: true, wide: true, cell: reported((r) => count(r.last)) },
      { title: 'Committed', numeric: true, wide: true, cell: reported((r) => count(r.commit)) },
      { title: 'Applied', numeric: true, cell: reported((r) => count(r.applied)) },
      { title: 'Raft log', numeric: true, widest: true, cell: reported((r) => size(r.log_bytes)) },
    ],
  });
}

// caughtUpEntries is that of the status: under load followers always lag a little.
const caughtUpEntries = 512;

function replicaState({ report, progress }, leader) {
  if (report?.stopped) return [badge('stopped', 'critical'), ' ', report.stopped];
  if (report?.check?.differs) return badge('differs from the leader', 'critical');
  if (progress?.snapshot) return [badge('receiving snapshot', 'info'), ` ${size(progress.snapshot_bytes)} sent`];
  if (!report) return badge('unreachable', 'critical');
  if (!leader) return badge('no leader', 'warning');
  if (report === leader) return badge('leads', 'good');
  if (!progress?.active) return badge('no contact with leader', 'warning');
  const behind = number(leader.commit) - number(progress.match);
  return behind > caughtUpEntries ? badge(`${plural(behind, 'entry', 'entries')} behind`, 'warning') : badge('caught up', 'good');
}

function placement({ lines = [] }) {
  const reasons = lines.filter((line) => !/^replica \d+ on node \d+: \w+(, leads)?$/.test(line)); // the table has these
  return h('ul.lines', reasons.map((line) => {
    const [, rule, text] = sentence(line).match(/^([\w ]{1,50}: )?(.*)$/s);
    return h('li', rule && h('span.muted', rule), placementText(text));
  }));
}

function commands(shard, { lines = [] }) {
  const { id, start } = shard.descriptor;
  const leader = leaderOf(shard);
  const follows = (member) => roleOf(shard, member) === 'voter' && leader.progress?.some((p) => p.replica === member.id && p.active);
  const isLeaving = (member) => lines.some((line) => line.startsWith(`replica ${member.id} on node ${member.node}: voter, its node is`));
  const choosesLeader = shard.pin?.leader || shard.pin?.leader_locality; // placement would undo a transfer
  const follower = leader && !choosesLeader && members(shard).find((member) => follows(member) && !isLeaving(member));
  const isPinBoundary = lines.some((line) => /^merge with shard \d+ before it: .* is pinned, and needs shards of its own/s.test(line));
  const border = !isMeta(shard) && !isPinBoundary && userKey(start).length > 0 && userKey(start);
  return [
    command(commandLine('shard', 'show', id), 'Show the shard in a terminal'),
    follower && command(commandLine('shard', 'transfer-leader', id, '--to', follower.node), `Transfer leadership to node ${follower.node}`),
    leader?.split_key && command(commandLine('shard', 'split', id, '--at', userKey(leader.split_key)), 'Split the shard at the suggested key'),
    border && command(commandLine('shard', 'merge', '--at', border, '--dry-run'), 'Preview a merge with the preceding shard'),
    command(commandLine('debug', 'check', id), 'Check the replicas for consistency'),
  ];
}
