// What a status says is under way in the whole cluster: an upgrade, a standby, restores, the full copy of a backup.

import { formatName, fromBase64 } from './bytes.js';
import { command } from './command.js';
import { h } from './dom.js';
import { count, elapsed, number, plural, size } from './format.js';
import { card, facts, keyText, meter } from './widgets.js';

/** activities returns a card for each. */
export function activities({ node_infos: nodes = [], backup = {}, standby }) {
  const copy = backup.backup?.copy;
  return [
    upgradeCard(upgradeOf(nodes)),
    standby && standbyCard(standby),
    backup.restore && card('Restore in progress',
      h('p', `Restoring from ${formatName(backup.restore.description ?? '')}. The cluster serves no keys until the restore completes.`), progress(backup.restore.progress ?? {})),
    (backup.prefix_restores ?? []).map((restore) => card('A prefix is partly restored',
      h('p', keyText(fromBase64(restore.target)), ` from ${formatName(restore.description ?? '')}: ${plural(restore.keys_done, 'key')} so far.`))),
    copy && card('Full backup in progress', h('p', `Copying to ${formatName(backup.backup.location ?? '')}.`), progress(copy)),
  ];
}

/** upgradeOf returns the phase of an upgrade as package upgrade does, its target, and the nodes that have come as far as it needs. */
export function upgradeOf(nodes) {
  const version = (node, which) => node.cluster_versions?.[which] ?? 1;
  const [newest, minimum, active] = ['newest', 'minimum', 'active'].map((which) => Math.max(1, ...nodes.map((node) => version(node, which))));
  const live = nodes.filter((node) => node.live);
  if (active < minimum) return { phase: 'finalizing', active, target: minimum, nodes, ready: live.filter((node) => version(node, 'minimum') >= minimum) };
  const ready = live.filter((node) => version(node, 'newest') > active);
  return { phase: active === newest ? 'finalized' : ready.length < live.length ? 'mixed' : 'upgraded', active, target: newest, nodes, ready };
}

function upgradeCard({ phase, active, target, nodes, ready }) {
  if (phase === 'finalized') return null;
  const fraction = `${ready.length} of ${plural(nodes.length, 'node')}`;
  const canFinalize = phase === 'upgraded' && ready.length === nodes.length;
  return card(`An upgrade from cluster version ${active} to ${target} is in progress`,
    h('p', phase === 'finalizing' ? `The upgrade is being finalized and can no longer be rolled back. Done on ${fraction}.` : `The new binary runs on ${fraction}. You can still roll back any node.`),
    meter(ready.length / nodes.length),
    canFinalize ? command('kiloraft upgrade finalize', 'Finalize the upgrade (prevents rollback)') : command('kiloraft upgrade status', 'Show the remaining steps'));
}

function standbyCard({ state, source, position, lag_seconds: lag }) {
  return card(state === 'fenced' ? 'This cluster is handing over to its standby' : 'This cluster is a standby',
    facts(['State', state], source && ['Source', formatName(source)], position && ['Position', count(position)],
      lag !== undefined && ['Lag', elapsed(lag)]));
}

function progress({ bytes_done: done, bytes_total: total }) {
  if (!total) return h('p.muted', `${size(done)} so far`);
  return [meter(number(done) / number(total)), h('p.muted', `${size(done)} of about ${size(Math.max(number(done), number(total)))}`)];
}
