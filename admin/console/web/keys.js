// The page of keys: a tree on the left, and on the right the key that is chosen, or else the prefix of the tree.
//
// All that a link can restore is in the address: #/keys?prefix=P&from=K&open=P&page=K&key=K&format=F&separator=C, with keys as the
// command line writes them.

import { call, errorText, etcd } from './api.js';
import { equalBytes, formatKey, fromBase64, parseKey, toBase64 } from './bytes.js';
import { fill, h } from './dom.js';
import { sentence } from './format.js';
import { keyPanel } from './keys-key.js';
import { Outages } from './keys-outages.js';
import { prefixPanel } from './keys-prefix.js';
import { ancestorsOf, clip, covers, equalSpans, keySpan, prefixSpan, rangeOf, readableSpans } from './keys-spans.js';
import { tree } from './keys-tree.js';
import { afterOutage } from './poll.js';
import { href } from './router.js';
import { heading, keyText, notice } from './widgets.js';

export const stylesheet = 'keys.css';

const keyBytesMax = 8192;
const separators = ['/', ':', '.', '-', '_'];
const crumbsMax = 8;
const openMax = 50; // each prefix that an address opens takes calls
const everything = new Uint8Array();

/** Place is where the page is, and what the user may see there. */
class Place {
  /** prefix is the root of the tree, key the chosen one, and format that of its value. The last two may be null. */
  prefix;
  key;
  format;
  /** view is how far the user has browsed: where the list begins or null, the open prefixes, and where their later pages begin. */
  view;

  // The constructor throws an Error whose message is for the user.
  constructor({ query, session }) {
    const read = (name) => (query.get(name) ? readKey(query.get(name)) : null);
    this.root = session.root;
    this.readable = readableSpans(session);
    this.separatorText = separators.includes(query.get('separator')) ? query.get('separator') : '/';
    this.separator = this.separatorText.charCodeAt(0);
    const readAll = (name) => query.getAll(name).slice(0, openMax).map(readKey);
    [this.key, this.format] = [read('key'), query.get('format')];
    this.view = { from: read('from'), open: readAll('open'), pages: readAll('page') };
    this.prefix = read('prefix') ?? (query.has('prefix') ? everything : this.#defaultPrefix());
  }

  #defaultPrefix() {
    if (this.key) return this.parentOf(this.key);
    const [only, more] = this.readable;
    return only && !more && equalSpans(only, prefixSpan(only.start)) ? only.start : everything;
  }

  parentOf(key) {
    return ancestorsOf(key, this.separator).at(-1) ?? everything;
  }

  get isBrowsed() {
    return this.view.from !== null || this.view.open.length > 0;
  }

  /** address restores all of this place. */
  get address() {
    return this.href({ ...this.view, format: this.format });
  }

  /** href returns a link from this place, with changes. It has no view or format but those. Another prefix has no key chosen. */
  href({ from, open = [], pages = [], format, ...changes }) {
    const { prefix, key, separatorText } = { ...this, ...(changes.prefix && { key: null }), ...changes };
    const text = (bytes) => bytes && formatKey(bytes);
    const address = href('keys', {
      prefix: text(prefix), from: text(from), open: open.map(text), page: pages.map(text), key: text(key), format,
      separator: separatorText === '/' ? null : separatorText,
    });
    // href leaves an empty parameter out, and a missing prefix is the default one.
    return prefix.length > 0 ? address : `${address}${address.includes('?') ? '&' : '?'}prefix=`;
  }
}

function readKey(text) {
  const key = parseKey(text);
  if (key.length > keyBytesMax) throw new Error('A key cannot be longer than 8,192 bytes.');
  return key;
}

/** Pane is a part of the page that is built anew, with a signal of its own, when what it shows has changed. */
class Pane {
  /** identity names what it shows. */
  identity;
  #ended;

  constructor(element, pageSignal) {
    Object.assign(this, { element, pageSignal });
  }

  /** show calls build(signal), unless the pane has this identity already. */
  show(identity, build) {
    if (identity === this.identity) return;
    this.#ended?.abort();
    [this.identity, this.#ended] = [identity, new AbortController()];
    fill(this.element, build(AbortSignal.any([this.pageSignal, this.#ended.signal])));
  }
}

export function show(page) {
  const [treePane, prefixPane, keyPane] = ['.keys-list', '.stack', '.stack'].map((selector) => new Pane(h(selector), page.signal));
  const problem = h('.stack');
  const path = h('nav.keys-path', { 'aria-label': 'Prefix' });
  const separator = h('select', { title: 'The character that divides keys into prefixes', onchange: changeSeparator },
    separators.map((text) => h('option', text)));
  const layout = h('.keys-layout', { hidden: true },
    h('section.card.keys-browser', { 'aria-label': 'Key tree' }, h('.keys-head', path, h('label.keys-separator.muted.small', 'Separator', separator)), treePane.element),
    h('.keys-detail', keyPane.element, prefixPane.element));
  let place = new Place({ query: new URLSearchParams(), session: page.session });
  let shownTree, shownPrefix;
  const outages = new Outages(() => shownTree?.refresh(), page.signal);

  function changeSeparator() {
    location.hash = place.href({ separatorText: separator.value });
  }

  // These name what the panes show.
  const listOf = ({ separatorText, prefix }) => `${separatorText} ${prefix}`;
  const treeOf = ({ view: { from, open, pages }, ...rest }) => `${listOf(rest)} ${from} ${open.join(';')} ${pages.join(';')}`;
  const keyOf = ({ key, format, ...rest }) => `${listOf(rest)} ${key} ${format}`;

  // remember puts what the user has changed within a pane into the address.
  function remember(changes) {
    Object.assign(place, changes);
    [treePane.identity, keyPane.identity] = [treeOf(place), keyOf(place)];
    page.setAddress(place.address);
  }

  function navigate(moveFocus) {
    const before = place;
    try {
      place = new Place(page);
    } catch (error) {
      layout.hidden = true;
      return fill(problem, notice('warning', 'This URL does not contain a valid key. ', error.message, ' ', h('a', { href: href('keys') }, 'Browse all keys.')));
    }
    layout.hidden = place.readable.length === 0;
    fill(problem, layout.hidden && notice('info', 'You do not have permission to read any keys. Ask a user with the root role for access.'));
    if (layout.hidden) return;
    // A link that only opens or closes a key leaves the tree as it is, also if that key is open already.
    const namesView = place.isBrowsed;
    if (!namesView && before.isBrowsed && listOf(before) === listOf(place) && (before.key || place.key)) {
      place.view = before.view;
      page.setAddress(place.address);
    }
    showPlace(moveFocus, namesView);
  }

  function showPlace(moveFocus, namesView) {
    const { prefix, key } = place;
    page.setTitle((key ?? prefix).length > 0 ? formatKey(key ?? prefix, 60) : 'Keys');
    separator.value = place.separatorText;
    fill(path, crumbs(place));
    layout.classList.toggle('has-key', key !== null);
    // The prefix's panel stays while a key is shown, so that its list of changes is there on the way back.
    prefixPane.element.hidden = key !== null;
    prefixPane.show(listOf(place), (signal) => (shownPrefix = prefixPanel(place, signal)).element);
    const onView = (view) => remember({ view });
    treePane.show(treeOf(place), (signal) => (shownTree = tree(place, { outages, showUsage: shownPrefix.showUsage, onView }, signal)).element);
    keyPane.show(keyOf(place), (signal) => key && keyPanel(place, page, (format) => remember({ format }), signal));
    shownTree.mark(key, { mayTurn: !namesView });
    // A link that has led here may be gone or hidden by now, and the keyboard's focus with it.
    if (moveFocus && !(page.root.contains(document.activeElement) && document.activeElement.checkVisibility())) {
      (key ? keyPane.element.querySelector('h2') : path.lastChild).focus();
    }
  }

  page.root.append(heading('Keys', 'Browse by prefix, read values and their versions, and watch changes.', searchForm(() => place, outages, page.signal)), problem, layout);
  navigate(false);
  return () => navigate(true);
}

function crumbs(place) {
  const all = [...ancestorsOf(place.prefix, place.separator), place.prefix];
  return all.map((prefix, i) => {
    if (i > 0 && i < all.length - crumbsMax) return i === 1 && h('span.muted', '…');
    const name = i === 0 ? 'All keys' : keyText(prefix.subarray(all[i - 1].length), 32);
    return h('a', { href: place.href({ prefix }), 'aria-current': i === all.length - 1 && 'location' }, name);
  });
}

function searchForm(currentPlace, outages, pageSignal) {
  const problem = h('p.problem.small', { id: 'keys-search-problem', role: 'status' });
  const input = h('input.mono', {
    type: 'search', name: 'key', placeholder: 'Key or prefix', 'aria-label': 'Key or prefix', 'aria-describedby': problem.id,
    autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', oninput: cancel,
  });
  let searching;
  addEventListener('hashchange', cancel, { signal: pageSignal });

  function complain(text) {
    problem.textContent = text;
    input.ariaInvalid = text !== '';
  }

  // A search ends when the user types something else or goes elsewhere.
  function cancel() {
    searching?.abort();
    complain('');
  }

  async function search() {
    searching?.abort();
    const signal = AbortSignal.any([pageSignal, (searching = new AbortController()).signal]);
    try {
      const address = await outages.during(find(currentPlace(), readKey(input.value), outages, signal));
      complain('');
      location.hash = address;
    } catch (error) {
      if (signal.aborted) return;
      complain(sentence(errorText(error)));
      afterOutage(error, signal, search);
    }
  }

  function onsubmit(event) {
    event.preventDefault();
    search();
  }

  return h('form.keys-search', { role: 'search', onsubmit }, input, h('button', { type: 'submit' }, 'Go'), problem);
}

// find returns the address for what a user has typed: the key, also a deleted one, or else the prefix, or else the keys that follow it.
async function find(place, typed, outages, signal) {
  const [span] = outages.around(clip(place.readable, prefixSpan(typed)));
  if (typed.length === 0 || !span || outages.within(keySpan(typed)).length > 0) return place.href({ prefix: typed });
  const { header, kvs: [first] = [] } = await etcd('kv/range', { ...rangeOf(span), limit: 1, keys_only: true }, { signal });
  if (first && equalBytes(fromBase64(first.key), typed)) return place.href({ prefix: place.parentOf(typed), key: typed });
  if (!first && typed.at(-1) !== place.separator) return place.href({ prefix: place.parentOf(typed), from: typed, key: typed });
  const { versions = [] } = covers(place.readable, keySpan(typed)) &&
    (await call('Versions', { key: toBase64(typed), revision: header.revision }, { signal }));
  return place.href({ prefix: typed, key: versions.length > 0 ? typed : null });
}
