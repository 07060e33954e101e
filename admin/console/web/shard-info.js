// Reads a ShardInfo, for the list of shards and for the page of one.

import { fromBase64 } from './bytes.js';
import { h } from './dom.js';
import { badge, keyText } from './widgets.js';

const systemKeyspace = 1;

/** userKey returns a full key in base64 without its keyspace. As a shard's start or end, an empty one is no bound. */
export function userKey(fullKey) {
  return fromBase64(fullKey).subarray(1);
}

export function isMeta(shard) {
  return fromBase64(shard.descriptor.start)[0] === systemKeyspace;
}

/** bound returns the 'start' or the 'end' of a user shard. */
export function bound(shard, which, charactersMax) {
  const key = userKey(shard.descriptor[which]);
  return key.length > 0 ? keyText(key, charactersMax) : h('span.muted', which === 'start' ? '(first key)' : '(no end)');
}

/** leaderOf returns the report of the leader, which has the load, or undefined. */
export function leaderOf(shard) {
  return shard.replicas?.find((r) => r.leading && r.node === shard.leader_node && r.term === shard.term);
}

/** members returns the replicas of the descriptor in order of node. */
export function members(shard) {
  return (shard.descriptor.replicas ?? []).toSorted((a, b) => a.node - b.node);
}

export function roleOf(shard, member) {
  return member.node === shard.leader_node ? 'leader' : ({ 1: 'voter', 2: 'learner', 3: 'incoming', 4: 'outgoing' }[member.role] ?? 'unknown');
}

/** troubles returns a badge for everything that is unusual about a shard. */
export function troubles(shard) {
  const leader = leaderOf(shard);
  return [
    !shard.leader_node && badge('no leader', 'critical'),
    shard.replicas?.some((r) => r.check?.differs) && badge('replicas differ', 'critical'),
    shard.replicas?.some((r) => r.stopped) && badge('replica stopped', 'critical'),
    shard.leader_node && shard.under_replicated && badge('under-replicated', 'warning'),
    leader?.old_parts && badge('keys blocked', 'warning'),
    shard.restoring && badge('restoring', 'info'),
    shard.descriptor.merge && shard.descriptor.merge.phase !== 2 && badge('merging', 'info'),
    leader?.split_key && badge('split pending', 'info'),
  ].filter(Boolean);
}
