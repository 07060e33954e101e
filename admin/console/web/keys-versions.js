// The versions of a key, newest first. No value is sent before somebody opens its version.

import { APIError, Code, call, errorText, etcd } from './api.js';
import { fromBase64, toBase64 } from './bytes.js';
import { command, commandLine } from './command.js';
import { fill, h } from './dom.js';
import { count, sentence, size } from './format.js';
import { diffView } from './keys-diff.js';
import { formatsOf, valueView } from './keys-value.js';
import { afterOutage } from './poll.js';
import { badge } from './widgets.js';

const rowsMax = 200;

/** readAt returns a key at a revision, undefined if it did not exist, and null if the revision is compacted. */
async function readAt(key, revision, signal) {
  try {
    return (await etcd('kv/range', { key: toBase64(key), revision: String(revision) }, { signal })).kvs?.[0];
  } catch (error) {
    if (error.code === Code.outOfRange) return null;
    throw error;
  }
}

/** versionList returns the list of a key's versions up to a revision. */
export function versionList(key, newest, signal) {
  const list = h('ol.keys-versions');
  const foot = h('.keys-foot');
  const element = h('div', list, foot);
  let oldest;

  async function showPage() {
    const [hadFocus, before] = [foot.contains(document.activeElement), list.childElementCount];
    fill(foot);
    element.ariaBusy = true;
    try {
      fill(foot, await listPage());
      if (hadFocus) list.children[before]?.querySelector('summary')?.focus();
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof APIError)) throw error;
      const again = () => element.isConnected && element.replaceWith(versionList(key, newest, signal));
      afterOutage(error, signal, again);
      fill(foot, h('p.problem', { role: 'status' }, sentence(errorText(error)), ' ', h('button', { type: 'button', onclick: again }, 'Try again')));
    }
    element.ariaBusy = null;
  }

  // listPage adds rows, and returns what follows them.
  async function listPage() {
    const nextRevision = () => (oldest ? oldest.revision - 1n : newest);
    const page = await call('Versions', { key: toBase64(key), revision: String(nextRevision()) }, { signal });
    const compacted = BigInt(page.compacted);
    for (const row of page.versions) {
      const [revision, version] = [BigInt(row.revision), BigInt(row.version)];
      // readable is a revision at which a put can be read. hasBefore says whether it has replaced a value that can.
      const [readable, hasBefore] = revision > compacted ? [revision, version > 1n] : [nextRevision(), false];
      oldest = { revision, version, readable, hasBefore };
      const open = list.childElementCount === 0 && hasBefore;
      list.append(h('li', version ? putRow(key, oldest, open, signal) : deleteRow(oldest)));
    }
    if (page.next === '0') return h('p.muted.small', endText(oldest, compacted));
    if (list.childElementCount < rowsMax) return h('button', { type: 'button', onclick: showPage }, 'Older versions');
    return command(commandLine('kv', 'get', key, '--revision', oldest.revision - 1n), `The list is limited to ${rowsMax} versions. Read the previous version`);
  }

  showPage();
  return element;
}

function endText(oldest, compacted) {
  if (compacted === 0n) return oldest ? 'There is no older version.' : 'The key has no versions.';
  const lost = oldest?.version > 1n ? 'Older versions are gone' : `If there were ${oldest ? 'older ' : ''}versions, they are gone`;
  return `${lost}: revisions below ${count(compacted)} are compacted. The kv.retention setting controls how long versions are kept.`;
}

function rowHead(revision, ...rest) {
  return [h('span.keys-revision', h('span.muted', 'Revision '), count(revision)), rest];
}

function deleteRow({ revision }) {
  return h('.keys-deleted', rowHead(revision, badge('deleted', 'critical')));
}

function putRow(key, put, open, signal) {
  const body = h('.keys-version');
  let reading;

  // The values are held only while the row is open.
  async function ontoggle() {
    reading?.abort();
    fill(body);
    if (!this.open) return;
    const own = AbortSignal.any([signal, (reading = new AbortController()).signal]);
    body.ariaBusy = true;
    try {
      fill(body, await versionView(key, put, own));
    } catch (error) {
      if (own.aborted) return;
      if (!(error instanceof APIError)) throw error;
      fill(body, h('p.problem', sentence(errorText(error))));
      afterOutage(error, own, () => ontoggle.call(this));
    }
    body.ariaBusy = null;
  }

  return h('details', { open, ontoggle },
    h('summary', rowHead(put.revision, put.version === 1n ? badge('created', 'good') : badge('updated', 'info'), h('span.muted', `version ${count(put.version)}`))), body);
}

async function versionView(key, { revision, version, readable, hasBefore }, signal) {
  const [kv, before] = await Promise.all([readAt(key, readable, signal), hasBefore && readAt(key, revision - 1n, signal)]);
  if (!kv) return h('p.muted', 'This version has since been compacted.');
  const value = fromBase64(kv.value);
  const old = before && fromBase64(before.value);
  const sizes = old && old.length !== value.length ? `${size(old.length)} → ${size(value.length)}` : size(value.length);
  const lease = old && before.lease !== kv.lease ? (kv.lease ? ', with a new lease' : ', without its lease') : '';
  return [
    h('p.muted.small', sizes, lease, !old && version > 1n && '. The previous version was compacted, so the full value is shown.'),
    old ? diffView(old, value) : valueView(value, formatsOf(value)[0]),
    command(commandLine('kv', 'get', key, '--revision', readable)),
  ];
}
