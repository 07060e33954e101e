// The top of the overview: the cluster's health in one word, its main figures, and the doctor's findings.

import { advice, placementText, prose } from './advice.js';
import { h } from './dom.js';
import { clock, compact, count, elapsed, number, plural, sentence, size } from './format.js';
import { href } from './router.js';
import { badge, facts } from './widgets.js';

/**
 * isAbout reports whether an examination is about the state that a status describes. After an election or a node's return it is not,
 * and its findings would contradict the verdict.
 */
export function isAbout(examination, status) {
  const seen = examination?.examined;
  return !seen || (seen.nodes_live === number(status.nodes_live) && seen.outage === shardsDown(status) > 0 &&
    seen.under_replicated === number(status.under_replicated) > 0);
}

function shardsDown(status) {
  return number(status.leaderless) + number(status.shards_without_revisions);
}

// verdict returns the health in the words of `kiloraft status`. The doctor's examination may be missing; it can only add doubt.
function verdict(status, examination) {
  const nodes = `${count(status.nodes_live)} of ${plural(status.nodes, 'node')} live${status.joining ? `, ${status.joining.length} still joining` : ''}`;
  const shards = plural(status.shards, 'shard');
  const down = shardsDown(status);
  if (down) return { word: 'Outage', tone: 'critical', text: `${nodes}. ${count(down)} of ${shards} cannot serve requests.` };
  if (status.backup?.restore || status.backup?.restore_lost) return { word: 'Restoring', tone: 'warning', text: `${nodes}. No keys are served.` };
  if (!status.healthy) {
    const lacking = status.shards_lacking_voters ? `, ${count(status.shards_lacking_voters)} under-replicated` : '';
    return { word: 'Degraded', tone: 'warning', text: `${nodes}. All ${shards} are available${lacking}.` };
  }
  const text = `${nodes}. All ${shards} have a leader and enough caught-up voters.`;
  if (examination?.problems > 0) return { word: 'Needs attention', tone: examination.findings[0].severity, text };
  return { word: 'Healthy', tone: 'good', text };
}

// mayFail returns a sentence about what may fail now. During an outage it is too late to warn.
function mayFail(status) {
  const tolerance = status.may_fail;
  if (!tolerance || shardsDown(status) > 0) return '';
  const nodes = number(tolerance.nodes) > 0 && `any ${plural(tolerance.nodes, 'node')}`;
  const localities = tolerance.localities?.length > 0 && `all of ${tolerance.localities.join(', or all of ')}`;
  if (!nodes) return localities ? ` May fail: only ${localities}.` : [' ', h('strong', 'The next node failure can cause an outage.')];
  return ` May fail: ${nodes}${localities ? `, or ${localities}` : ''}.`;
}

/** summary returns the verdict and the main figures. */
export function summary(status, examination) {
  const { word, tone, text } = verdict(status, examination);
  const lacking = status.shards_lacking_voters && h('a', { href: href('shards', { show: 'under-replicated' }) }, `${count(status.shards_lacking_voters)} under-replicated`);
  const atLeast = status.leaderless ? '≥ ' : ''; // shards whose nodes are all silent are missing
  return [
    h('.verdict', { class: tone }, h('span.verdict-sign', { 'aria-hidden': true }, tone === 'good' ? '✓' : '!'),
      h('div', h('h2', { 'aria-live': 'polite' }, word), h('p.muted', text, mayFail(status)))),
    h('dl.figures',
      figure('Keys', atLeast + compact(status.keys), 'estimated'),
      figure('Data', atLeast + size(status.bytes), 'before replication'),
      figure('Shards', count(status.shards), lacking || h('a', { href: href('shards') }, 'see all')),
      figure('Revision', count(status.revision), status.compacted_revision === undefined ? 'latest seen' : `compacted at ${count(status.compacted_revision)}`),
      backupFigure(status.backup, examination)),
  ];
}

function figure(name, value, note, tone) {
  return h('div', { class: tone }, h('dt', name), h('dd.figure', value), h('dd.muted.small', note));
}

function backupFigure(status, examination) {
  if (!status) return figure('Backup', 'Unknown', 'the meta shard is unavailable');
  if (!status.backup) return figure('Backup', 'None', 'no continuous backup');
  const tone = examination?.findings?.some((f) => f.about === 'backup' && f.severity !== 'note') ? 'warning' : null;
  if (!status.backup.restorable_unix_nanos) return figure('Backup', 'Not yet', 'nothing is restorable', tone);
  return figure('Backup', `${elapsed(status.age_seconds)} old`, `up to revision ${count(status.backup.restorable_revision)}`, tone);
}

/**
 * findings returns what the doctor has found. An examination takes seconds and is shared, so it may not know yet what the status
 * does. Until it does, the status's own list of problems stands in. It may also know problems that have ended, so they come with its time.
 */
export function findings(status, examination) {
  const all = examination?.findings ?? [];
  const [problems, notes] = [all.filter((f) => f.severity !== 'note'), all.filter((f) => f.severity === 'note')];
  const early = problems.length === 0 && status && !status.healthy ? (status.problems ?? []) : [];
  return [
    h('ul.findings', early.slice(0, 10).map((problem) => h('li', h('p', problemText(problem)))), problems.map(finding)),
    problems.length > 0 && h('p.muted.small', 'Last checked at ', h('time', { datetime: examination.at.toISOString() }, clock(examination.at)), '.'),
    examination?.omitted > 0 && h('p.muted', prose(`${plural(examination.omitted, 'more finding')}: see \`kiloraft doctor\``)),
    notes.length > 0 && h('details.notes',
      h('summary', problems.length + early.length === 0 ? `No problems found (${plural(notes.length, 'note')})` : plural(notes.length, 'note')),
      h('ul.findings', notes.map(finding))),
    examination && all.length + early.length === 0 && h('p.muted.notes', 'No problems found.'),
  ];
}

// problemText sets commands as code only in the problems that name no key.
function problemText(problem) {
  return /^(node \d|[\d,]+ shards? ha|placement is paused)/.test(problem) ? prose(problem) : sentence(problem);
}

function finding(f) {
  const since = number(f.since_seconds) > 0 && (f.event ? `${elapsed(f.since_seconds)} ago` : `for ${elapsed(f.since_seconds)}`);
  const [, kind, id] = f.about.match(/^(shard|node) (\d+)$/) ?? [];
  const doing = f.doing && (/^(node |cluster$)/.test(f.about) ? placementText(sentence(f.doing)) : sentence(f.doing)); // these have no keys
  return h('li',
    h('h3', badge(f.severity, f.severity === 'note' ? 'info' : f.severity), ' ',
      id ? h('a', { href: href(`${kind === 'node' ? 'node' : 'shards'}/${id}`) }, f.about) : f.about, since && h('span.muted', ` · ${since}`)),
    h('p', sentence(f.what)),
    (f.doing || f.todo) && facts(f.doing && ['What to expect', doing], f.todo && ['What to do', advice(f.todo)]));
}
