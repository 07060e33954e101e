// The page of keys: a tree on the left, and on the right the key that is chosen, or else the prefix of the tree.
//
// All that a link can restore is in the address: #/keys?prefix=P&from=K&key=K&separator=C, with keys as the command line writes them.

import { errorText, etcd } from './api.js';
import { equalBytes, formatKey, fromBase64, parseKey } from './bytes.js';
import { fill, h } from './dom.js';
import { sentence } from './format.js';
import { keyPanel } from './keys-key.js';
import { prefixPanel } from './keys-prefix.js';
import { ancestorsOf, clip, equalSpans, prefixSpan, rangeOf, readableSpans } from './keys-spans.js';
import { tree } from './keys-tree.js';
import { href } from './router.js';
import { heading, keyText, notice } from './widgets.js';

export const stylesheet = 'keys.css';

const keyBytesMax = 8192;
const separators = ['/', ':', '.', '-', '_'];
const crumbsMax = 8;
const everything = new Uint8Array();

/** Place is where the page is, and what the user may see there. */
class Place {
  /** prefix is the root of the tree, from where its list begins, and key the chosen one. The last two may be null. */
  prefix;
  from;
  key;

  // The constructor throws an Error whose message is for the user.
  constructor({ query, session }) {
    const read = (name) => (query.get(name) ? readKey(query.get(name)) : null);
    this.root = session.root;
    this.readable = readableSpans(session);
    this.separatorText = separators.includes(query.get('separator')) ? query.get('separator') : '/';
    this.separator = this.separatorText.charCodeAt(0);
    [this.key, this.from] = [read('key'), read('from')];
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

  /** href returns the address of this place with changes. Another prefix begins at its first key, with none chosen. */
  href(changes) {
    const { prefix, from, key, separatorText } = { ...this, ...(changes.prefix && { from: null, key: null }), ...changes };
    const text = (bytes) => bytes && formatKey(bytes);
    const address = href('keys', { prefix: text(prefix), from: text(from), key: text(key), separator: separatorText === '/' ? null : separatorText });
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
  #identity;
  #ended;

  constructor(element, pageSignal) {
    Object.assign(this, { element, pageSignal });
  }

  /** show reports whether it has called build(signal). */
  show(identity, build) {
    if (identity === this.#identity) return false;
    this.#ended?.abort();
    [this.#identity, this.#ended] = [identity, new AbortController()];
    fill(this.element, build(AbortSignal.any([this.pageSignal, this.#ended.signal])));
    return true;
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

  function changeSeparator() {
    location.hash = place.href({ separatorText: separator.value });
  }

  function navigate(moveFocus) {
    try {
      place = new Place(page);
    } catch (error) {
      layout.hidden = true;
      return fill(problem, notice('warning', 'This URL does not contain a valid key. ', error.message, ' ', h('a', { href: href('keys') }, 'Browse all keys.')));
    }
    layout.hidden = place.readable.length === 0;
    fill(problem, layout.hidden && notice('info', 'You do not have permission to read any keys. Ask a user with the root role for access.'));
    if (!layout.hidden) showPlace(moveFocus);
  }

  function showPlace(moveFocus) {
    const { prefix, from, key } = place;
    page.setTitle((key ?? prefix).length > 0 ? formatKey(key ?? prefix, 60) : 'Keys');
    separator.value = place.separatorText;
    fill(path, crumbs(place));
    layout.classList.toggle('has-key', key !== null);
    // The prefix's panel stays while a key is shown, so that its list of changes is there on the way back.
    prefixPane.element.hidden = key !== null;
    const list = `${place.separator} ${prefix} ${from}`;
    prefixPane.show(list, (signal) => (shownPrefix = prefixPanel(place, signal)).element);
    treePane.show(list, (signal) => (shownTree = tree(place, shownPrefix.showUsage, signal)).element);
    const newKey = keyPane.show(`${list} ${key}`, (signal) => key && keyPanel(place, page, signal));
    shownTree.mark(key);
    // A link that has led here may be gone or hidden by now, and the keyboard's focus with it.
    if (newKey && moveFocus && !(page.root.contains(document.activeElement) && document.activeElement.checkVisibility())) {
      (key ? keyPane.element.querySelector('h2') : path.lastChild).focus();
    }
  }

  page.root.append(heading('Keys', 'Browse by prefix, read values and their versions, and watch changes.', searchForm(() => place, page.signal)), problem, layout);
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

function searchForm(currentPlace, signal) {
  const problem = h('p.problem.small', { id: 'keys-search-problem', role: 'status' });
  const input = h('input.mono', {
    type: 'search', name: 'key', placeholder: 'Key or prefix', 'aria-label': 'Key or prefix', 'aria-describedby': problem.id,
    autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', oninput: () => complain(''),
  });

  function complain(text) {
    problem.textContent = text;
    input.ariaInvalid = text !== '';
  }

  async function onsubmit(event) {
    event.preventDefault();
    try {
      location.hash = await find(currentPlace(), readKey(input.value), signal);
    } catch (error) {
      if (!signal.aborted) complain(sentence(errorText(error)));
    }
  }

  return h('form.keys-search', { role: 'search', onsubmit }, input, h('button', { type: 'submit' }, 'Go'), problem);
}

// find returns the address for what a user has typed: the key, or else the prefix, or else the keys that follow it.
async function find(place, typed, signal) {
  const [span] = clip(place.readable, prefixSpan(typed));
  if (typed.length === 0 || !span) return place.href({ prefix: typed });
  const { kvs: [first] = [] } = await etcd('kv/range', { ...rangeOf(span), limit: 1, keys_only: true }, { signal });
  if (first && equalBytes(fromBase64(first.key), typed)) return place.href({ prefix: place.parentOf(typed), key: typed });
  if (first || typed.at(-1) === place.separator) return place.href({ prefix: typed });
  return place.href({ prefix: place.parentOf(typed), from: typed, key: typed });
}
