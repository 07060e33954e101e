// The versions of a key, newest first. They are read with etcd's API, so that every user who may read the key sees them.
//
// A read at the revision before a put finds the put before it, unless a delete lies between. Deletes come from a watch of the past
// that leaves the puts out, so that no value is sent before somebody opens its version.

import { APIError, Code, errorText, etcd, etcdStream } from './api.js';
import { fromBase64, toBase64 } from './bytes.js';
import { command, commandLine } from './command.js';
import { fill, h } from './dom.js';
import { count, sentence, size } from './format.js';
import { diffView } from './keys-diff.js';
import { formatsOf, valueView } from './keys-value.js';
import { badge } from './widgets.js';

const pageRows = 10;
const rowsMax = 200;
const deletesTimeoutMilliseconds = 10_000;

/** readDeletes returns the revisions of a key's last deletes, oldest first, and the revision below which nothing can be read. */
async function readDeletes(key, pageSignal) {
  const deadline = AbortSignal.timeout(deletesTimeoutMilliseconds);
  const signal = AbortSignal.any([pageSignal, deadline]);
  try {
    for (let compacted = 1n; ; ) {
      const watch = { create_request: { key: toBase64(key), start_revision: String(compacted), filters: ['NOPUT'] } };
      let [deletes, refusal] = [[], null];
      for await (const response of etcdStream('watch', [watch, { progress_request: {} }], { signal })) {
        if (response.canceled) {
          refusal = response;
          break;
        }
        if (response.events) deletes = deletes.concat(response.events.map((event) => BigInt(event.kv.mod_revision))).slice(-rowsMax);
        else if (!response.created) return { deletes, compacted }; // progress: all events have come
      }
      if (!(BigInt(refusal?.compact_revision ?? 0) > compacted)) throw new APIError(Code.unavailable, refusal?.cancel_reason ?? 'the node has ended the watch');
      compacted = BigInt(refusal.compact_revision);
    }
  } catch (error) {
    throw deadline.aborted ? new APIError(Code.deadlineExceeded, 'the versions could not be read in time') : error;
  }
}

/** readAt returns a key at a revision, undefined if it did not exist, and null if the revision is compacted. */
async function readAt(key, revision, keysOnly, signal) {
  try {
    return (await etcd('kv/range', { key: toBase64(key), revision: String(revision), keys_only: keysOnly }, { signal })).kvs?.[0];
  } catch (error) {
    if (error.code === Code.outOfRange) return null;
    throw error;
  }
}

/**
 * versions yields {revision, version, readable, hasBefore} for each put up to a revision, and {revision} for each delete. readable is a
 * revision at which the put can be read, and hasBefore says whether it has replaced a value that can. It returns the compacted revision,
 * or 0n if there is none.
 */
async function* versions(key, newest, signal) {
  const { deletes, compacted } = await readDeletes(key, signal);
  for (let at = newest; at >= compacted; ) {
    const kv = await readAt(key, at, true, signal);
    if (kv === null) return at + 1n;
    const revision = kv ? BigInt(kv.mod_revision) : deletes.findLast((deleted) => deleted <= at);
    if (revision === undefined) break;
    const [version, hasBefore] = [BigInt(kv?.version ?? 0), revision > compacted];
    yield kv ? { revision, version, readable: hasBefore ? revision : at, hasBefore: hasBefore && version > 1n } : { revision };
    at = revision - 1n;
  }
  return compacted > 1n ? compacted : 0n;
}

/** versionList returns the list of a key's versions up to a revision. */
export function versionList(key, newest, signal) {
  const list = h('ol.keys-versions');
  const foot = h('.keys-foot');
  const element = h('div', list, foot);
  const source = versions(key, newest, signal);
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
      const again = () => element.replaceWith(versionList(key, newest, signal));
      fill(foot, h('p.problem', { role: 'status' }, sentence(errorText(error)), ' ', h('button', { type: 'button', onclick: again }, 'Try again')));
    }
    element.ariaBusy = null;
  }

  // listPage adds rows, and returns what follows them.
  async function listPage() {
    for (let i = 0; i < pageRows; i++) {
      const { done, value } = await source.next();
      if (done) return h('p.muted.small', endText(oldest, value));
      oldest = value;
      list.append(h('li', value.version ? putRow(key, value, list.childElementCount === 0 && value.hasBefore, signal) : deleteRow(value)));
    }
    if (list.childElementCount < rowsMax) return h('button', { type: 'button', onclick: showPage }, 'Older versions');
    return command(commandLine('kv', 'get', key, '--revision', oldest.revision - 1n), `The list ends after ${rowsMax} versions. Read the one before`);
  }

  showPage();
  return element;
}

function endText(oldest, compacted) {
  if (compacted === 0n) return oldest ? 'There is no older version.' : 'The key has no versions.';
  const lost = oldest?.version > 1n ? 'Older versions are gone' : `If there were ${oldest ? 'older ' : ''}versions, they are gone`;
  return `${lost}: revisions below ${count(compacted)} are compacted. The setting kv.retention says how long versions are kept.`;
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
    }
    body.ariaBusy = null;
  }

  return h('details', { open, ontoggle },
    h('summary', rowHead(put.revision, put.version === 1n ? badge('created', 'good') : badge('updated', 'info'), h('span.muted', `version ${count(put.version)}`))), body);
}

async function versionView(key, { revision, version, readable, hasBefore }, signal) {
  const [kv, before] = await Promise.all([readAt(key, readable, false, signal), hasBefore && readAt(key, revision - 1n, false, signal)]);
  if (!kv) return h('p.muted', 'This version has been compacted meanwhile.');
  const value = fromBase64(kv.value);
  const old = before && fromBase64(before.value);
  const sizes = old && old.length !== value.length ? `${size(old.length)} → ${size(value.length)}` : size(value.length);
  const lease = old && before.lease !== kv.lease ? (kv.lease ? ', with a new lease' : ', without its lease') : '';
  return [
    h('p.muted.small', sizes, lease, !old && version > 1n && '. The version before is compacted, so this is the whole value.'),
    old ? diffView(old, value) : valueView(value, formatsOf(value)[0]),
    command(commandLine('kv', 'get', key, '--revision', readable)),
  ];
}
