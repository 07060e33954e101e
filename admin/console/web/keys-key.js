// What the page shows of a key: its revisions, lease and shard, its value, its versions, and commands. The value follows changes. The
// versions wait for a click, so that a difference stays while it is read.

import { call, etcd } from './api.js';
import { formatKey, fromBase64, toBase64 } from './bytes.js';
import { command, commandLine, copyButton } from './command.js';
import { fill, h, update } from './dom.js';
import { count, elapsed, number, size } from './format.js';
import { covers, keySpan } from './keys-spans.js';
import { formatsOf, valueView } from './keys-value.js';
import { versionList } from './keys-versions.js';
import { href } from './router.js';
import { card, choice, facts, keyText, notice } from './widgets.js';

const formatNames = { json: 'JSON', kubernetes: 'Object', text: 'Text', hex: 'Hex' };

/** keyPanel calls onFormat when the user chooses a format. */
export function keyPanel(place, page, onFormat, signal) {
  const { key } = place;
  const title = h('.keys-head',
    h('h2.keys-title', { tabindex: -1 }, keyText(key, Infinity)), copyButton(formatKey(key), 'Copy key'),
    h('a.button.keys-close', { href: place.href({ key: null }) }, 'Close'));
  if (!covers(place.readable, keySpan(key))) return h('section.card', title, h('p.muted', 'You do not have permission to read this key.'));

  const [about, commands] = [h('div'), h('div')];
  const value = valueBox(place.format, onFormat);
  const versions = versionsCard(key, signal);
  const region = h('.stack', about, value.element);
  let shown; // the last answer
  let shard;

  // A poll sends the value only if it has changed.
  async function load(pollSignal) {
    const get = (keysOnly) => etcd('kv/range', { key: toBase64(key), keys_only: keysOnly }, { signal: pollSignal });
    let { header, kvs: [kv] = [] } = await get(Boolean(shown?.kv));
    if (kv && shown?.kv?.mod_revision === kv.mod_revision) kv = shown.kv;
    else if (kv && shown?.kv) ({ header, kvs: [kv] = [] } = await get(false));
    const lease = kv?.lease && (await etcd('lease/timetolive', { ID: kv.lease }, { signal: pollSignal }));
    return { revision: BigInt(header.revision), kv, lease };
  }

  function render(answer) {
    const { revision, kv, lease } = answer;
    if (!shown || kv !== shown.kv) {
      value.show(kv && fromBase64(kv.value));
      versions.changed(revision);
    }
    shown = answer;
    update(about, kv ? keyFacts(kv, value.bytes(), lease, shard) : notice('info', 'This key does not exist.'));
    update(commands, keyCommands(key, kv, place.root));
  }

  page.poll({ signal, region, every: 3000, load, render });
  if (place.root) {
    const showShard = ({ shards: [found] = [] }) => {
      shard = found?.descriptor.id;
      if (shown) render(shown);
    };
    page.poll({ signal, every: 30_000, load: (pollSignal) => call('ListShards', { key: toBase64(key) }, { signal: pollSignal }), render: showShard });
  }
  return [h('section.card', title, region), versions.element, card('Commands', commands)];
}

function keyFacts(kv, bytes, lease, shard) {
  return h('.keys-facts',
    facts(['Revision', count(kv.mod_revision)], ['Created', `revision ${count(kv.create_revision)}`], ['Version', count(kv.version)]),
    facts(['Size', h('span', { title: `${count(bytes)} bytes` }, size(bytes))], ['Lease', lease ? leaseText(kv.lease, lease) : h('span.muted', 'none')],
      shard && ['Shard', h('a', { href: href(`shards/${shard}`) }, shard)]));
}

// leaseID writes an ID as the command line does.
function leaseID(decimal) {
  return BigInt.asUintN(64, BigInt(decimal)).toString(16).padStart(16, '0');
}

function leaseText(id, { TTL, grantedTTL }) {
  const state = number(TTL) < 0 ? 'has expired or was revoked, and the key is about to be deleted' : `${elapsed(TTL)} left of ${elapsed(grantedTTL)}`;
  return [h('code', leaseID(id)), h('div', state)];
}

function keyCommands(key, kv, root) {
  return [
    kv && command(commandLine('kv', 'get', key), 'Read the whole value'),
    command(commandLine('watch', '--key', key), 'Print every change'),
    kv?.lease && command(commandLine('lease', 'show', leaseID(kv.lease)), 'List the keys attached to the same lease'),
    root && command(commandLine('debug', 'key', key), 'Compare versions across replicas'),
    kv && command(commandLine('kv', 'del', key), 'Delete the key'),
  ];
}

// valueBox keeps the format that the user has chosen, for as long as it suits the value.
function valueBox(chosen, onFormat) {
  const [controls, body] = [h('div'), h('.keys-body')];
  const element = h('div', { hidden: true }, h('.keys-head', h('h3', 'Value'), controls), body);
  let value, offered;

  function onchange(format) {
    onFormat((chosen = format));
    draw();
  }

  function draw() {
    const formats = formatsOf(value);
    const format = formats.includes(chosen) ? chosen : formats[0];
    if (offered !== String(formats)) {
      offered = String(formats);
      const options = Object.entries(formatNames).filter(([name]) => formats.includes(name));
      fill(controls, choice({ label: 'Format', options, value: format, onchange }));
    }
    const [scrolled, focused] = [body.firstChild?.scrollTop, body.contains(document.activeElement)];
    fill(body, valueView(value, format));
    body.firstChild.scrollTop = scrolled;
    if (focused) body.firstChild.focus({ preventScroll: true });
  }

  return {
    element,
    bytes: () => value.length,
    show(bytes) {
      value = bytes;
      element.hidden = !value;
      if (value) draw();
    },
  };
}

function versionsCard(key, signal) {
  const body = h('div');
  const newer = h('button', { type: 'button', hidden: true, onclick: list }, 'Show newer versions');
  const title = h('h2', { tabindex: -1 }, 'Versions');
  const element = h('section.card', { hidden: true }, h('.keys-head', title, newer), body);
  let newest, listing;

  function list() {
    listing?.abort();
    listing = new AbortController();
    if (newer === document.activeElement) title.focus();
    [element.hidden, newer.hidden] = [false, true];
    fill(body, versionList(key, newest, AbortSignal.any([signal, listing.signal])));
  }

  return {
    element,
    changed(revision) {
      newest = revision;
      if (listing) newer.hidden = false;
      else list();
    },
  };
}
