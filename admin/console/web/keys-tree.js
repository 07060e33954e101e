// The tree of prefixes and keys. Names come from List, in order and a page at a time. Sizes come from Usage, which may estimate, so
// it never decides what is listed. The work for a level depends on the size of a page, not on the number of keys.

import { APIError, call, errorText } from './api.js';
import { compareBytes, equalBytes, formatKey, fromBase64, hasPrefix, toBase64 } from './bytes.js';
import { fill, h, svg } from './dom.js';
import { clock, compact, count, number, plural, sentence, size } from './format.js';
import { childOf, clip, covers, keySpan, prefixSpan } from './keys-spans.js';
import { about, readUsage, refine } from './keys-usage.js';
import { afterOutage } from './poll.js';
import { keyText, meter } from './widgets.js';

const pageRows = 50; // List answers with one more
const listMilliseconds = 60_000; // each child may take a read of its own
const largestChildren = 200; // whose sizes come with those of their parent; each other one takes a call

/** entries yields {prefix} or {key} for what lies one level below a prefix, from a key on: a page, and the start of the next. */
async function* entries({ place, outages }, parent, from, signal) {
  const level = { prefix: toBase64(parent), delimiter: toBase64(Uint8Array.of(place.separator)) };
  for (const span of outages.around(clip(place.readable, prefixSpan(parent)))) {
    const [rest] = from ? clip([span], { start: from, end: null }) : [];
    if (!rest) continue;
    const request = { ...level, start: toBase64(rest.start), end: rest.end && toBase64(rest.end) };
    for (const child of await outages.during(call('List', request, { signal, timeout: listMilliseconds }))) {
      const key = fromBase64(child.key);
      yield child.is_prefix ? { prefix: key } : { key };
      if (child.is_prefix) from = prefixSpan(key).end; // it may have keys in the next span, too
    }
  }
}

/** usageOf is readUsage, but null for a prefix that has unavailable keys. */
async function usageOf({ place, outages }, prefix, top, signal) {
  return outages.within(prefixSpan(prefix)).length > 0 ? null : outages.during(readUsage(place, prefix, top, signal));
}

/** View has the pages and the open prefixes of a tree, as Place.view does, and reports their changes. */
class View {
  #from;
  #open; // {prefix, from} by the prefix in base64
  #onchange;

  constructor(place, onchange) {
    const { from, open, pages } = place.view;
    const pageOf = (prefix) => pages.find((start) => equalBytes(place.parentOf(start), prefix));
    [this.#from, this.#onchange] = [from, onchange];
    this.#open = new Map(open.map((prefix) => [toBase64(prefix), { prefix, from: pageOf(prefix) }]));
  }

  /** opened returns {from} if a prefix is open. */
  opened(prefix) {
    return this.#open.get(toBase64(prefix));
  }

  /** turn notes where the list of the root, or else of an open prefix, begins. */
  turn(prefix, from) {
    if (prefix) this.#open.set(toBase64(prefix), { prefix, from });
    else this.#from = from;
    this.#report();
  }

  close(prefix) {
    for (const [name, open] of this.#open) if (hasPrefix(open.prefix, prefix)) this.#open.delete(name);
    this.#report();
  }

  #report() {
    const open = [...this.#open.values()];
    this.#onchange({ from: this.#from, open: open.map(({ prefix }) => prefix), pages: open.map(({ from }) => from).filter(Boolean) });
  }
}

/** Level is the list of one prefix. */
class Level {
  element = h('.keys-level');
  #list = h('ul');
  #foot = h('.keys-foot');
  #starts; // of this page, which is last, and of those that led to it
  #next; // the start of the next page
  #sought; // a key to reveal once the page is listed
  #loading;
  #usage; // a promise
  #measuring; // ends the read of #usage

  // row is that of the prefix in the level above, or null for the root.
  constructor(shared, prefix, row, from, signal) {
    Object.assign(this, { shared, prefix, row, signal });
    this.#starts = [prefix, from].filter(Boolean);
    this.element.append(this.#list, this.#foot);
    this.refresh();
  }

  refresh() {
    this.#measuring?.abort();
    const signal = AbortSignal.any([this.signal, (this.#measuring = new AbortController()).signal]);
    this.#usage = usageOf(this.shared, this.prefix, largestChildren, signal);
    if (this.row) this.#usage.then((usage) => this.row.showSize(usage), () => {}); // showPage reports the error
    else this.shared.showUsage(this.#usage);
    return this.#showPage();
  }

  // turn shows the page that begins at the last of some starts.
  #turn(starts) {
    this.#starts = starts;
    this.shared.view.turn(this.row && this.prefix, starts.length > 1 ? starts.at(-1) : null);
    this.#showPage();
  }

  async #showPage() {
    this.#loading?.abort();
    const signal = AbortSignal.any([this.signal, (this.#loading = new AbortController()).signal]);
    const hadFocus = this.#foot.contains(document.activeElement);
    if (this.#list.contains(document.activeElement)) this.shared.refocus = document.activeElement.closest('.keys-row').dataset.entry;
    fill(this.#list);
    fill(this.#foot);
    this.element.ariaBusy = true;
    try {
      const { rows, next } = await this.#listPage(signal);
      this.#next = next;
      this.element.ariaBusy = null;
      fill(this.#foot, this.#pager(next));
      this.reveal(this.#sought);
      if (signal.aborted) return; // the key is on another page
      if (this.prefix.length === 0 && rows.length === 1 && !next) rows[0].open(); // all of Kubernetes' keys are under /registry/
      if (hadFocus) this.#list.querySelector('a, button')?.focus();
      await this.#showSizes(rows, signal);
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof APIError)) throw error;
      const missing = this.element.ariaBusy ? 'the keys' : 'the sizes';
      this.element.ariaBusy = null;
      this.#foot.append(h('p.problem', { role: 'status' }, sentence(`${missing} could not be read: ${errorText(error)}`), ' ', button('Try again', () => this.refresh())));
      afterOutage(error, signal, () => (this.row ? this.refresh() : this.shared.refresh()));
    }
  }

  // listPage adds rows as they come. It returns those of prefixes, and the start of the next page.
  async #listPage(signal) {
    const { place } = this.shared;
    // The root may end within a name, which is then shown whole.
    const hidden = this.prefix.at(-1) === place.separator ? this.prefix.length : place.parentOf(this.prefix).length;
    const rows = [];
    for await (const { prefix, key } of entries(this.shared, this.prefix, this.#starts.at(-1), signal)) {
      signal.throwIfAborted();
      if (this.#list.childElementCount === pageRows) return { rows, next: prefix ?? key };
      if (prefix) rows.push(new PrefixRow(this.shared, prefix, hidden, signal));
      this.#list.append(prefix ? rows.at(-1).element : keyRow(this.shared, key, hidden));
      this.#restoreFocus(this.#list.lastChild.firstChild);
    }
    return { rows };
  }

  // restoreFocus gives a new row the focus that it had before the list was read again, unless the user has moved on.
  #restoreFocus(row) {
    if (row.dataset.entry !== this.shared.refocus) return;
    this.shared.refocus = undefined;
    if (document.activeElement === document.body) row.firstChild.focus({ preventScroll: true });
  }

  /** reveal scrolls to the chosen key's row. If this page ends before the key or begins after it, the list may begin at the key. */
  reveal(key) {
    this.#sought = this.element.ariaBusy ? key : null;
    if (this.#sought || !key || !covers([prefixSpan(this.prefix)], keySpan(key))) return;
    const row = this.element.querySelector('[aria-current=true]');
    if (row) return scrollToRow(row);
    if (!this.shared.mayTurn) return;
    const entry = childOf(this.prefix, key, this.shared.place.separator) ?? key;
    if (compareBytes(entry, this.#starts.at(-1)) >= 0 && (!this.#next || compareBytes(entry, this.#next) < 0)) return;
    this.#turn(equalBytes(entry, this.prefix) ? [this.prefix] : [this.prefix, entry]);
  }

  async #showSizes(rows, signal) {
    const usage = await this.#usage;
    if (signal.aborted) return;
    if (number(usage?.direct_keys) > pageRows) {
      this.#foot.append(h('span.muted', `${usage.exact ? '' : 'about '}${plural(usage.direct_keys, 'key')} at this level`));
    }
    const { place } = this.shared;
    const listed = new Map(usage?.children.map((child) => [child.prefix, child]));
    const children = rows.map((row) => [row, listed.get(toBase64(row.prefix))]);
    for (const [row, child] of children) {
      row.parentBytes = number(usage?.bytes);
      row.showSize(child);
    }
    for (const [row, child] of children) row.showSize(await (child ? refine(place, child, signal) : usageOf(this.shared, row.prefix, 1, signal)));
  }

  #pager(next) {
    const first = this.#starts.length === 1;
    const whole = covers(this.shared.place.readable, prefixSpan(this.prefix));
    const none = this.shared.outages.within(prefixSpan(this.prefix)).length > 0 ? 'No keys are available.'
      : !first ? 'No more keys.' : whole ? 'No keys.' : 'No keys that you have permission to read.';
    return [
      this.#list.childElementCount === 0 && h('p.muted', none),
      !first && button(this.#starts.length === 2 ? '‹ First' : '‹ Previous', () => this.#turn(this.#starts.slice(0, -1))),
      next && button('Next ›', () => this.#turn([...this.#starts, next])),
    ];
  }
}

/** PrefixRow is a prefix that opens in place. */
class PrefixRow {
  parentBytes = 0;
  #figures = h('span.keys-figures');
  #opened;

  constructor(shared, prefix, hidden, signal) {
    Object.assign(this, { shared, prefix, signal });
    this.toggle = h('button.keys-name', { type: 'button', 'aria-expanded': false, onclick: () => this.#toggle() },
      icon('M6 4l4 4-4 4'), nameText(prefix.subarray(hidden)), this.#figures);
    const link = h('a.keys-open', { href: shared.place.href({ prefix }), title: 'Go to this prefix', 'aria-label': `Go to ${formatKey(prefix, 120)}` },
      icon('M3 8h10M9 4l4 4-4 4'));
    this.element = h('li', h('.keys-row', { 'data-entry': `prefix ${toBase64(prefix)}` }, this.toggle, link));
    if (shared.view.opened(prefix)) this.open();
  }

  showSize(usage) {
    if (!usage) return;
    const [keysMark, bytesMark] = [about(usage.keysExact), about(usage.exact)];
    this.#figures.title = `${keysMark}${plural(usage.keys, 'key')}, ${bytesMark}${count(usage.bytes)} bytes`;
    fill(this.#figures,
      h('span', `${keysMark}${compact(usage.keys)} ${number(usage.keys) === 1 ? 'key' : 'keys'}`), h('span', bytesMark + size(usage.bytes)),
      this.parentBytes > 0 && meter(number(usage.bytes) / this.parentBytes));
  }

  open() {
    if (this.#opened) return;
    this.toggle.ariaExpanded = true;
    this.#opened = new AbortController();
    const from = this.shared.view.opened(this.prefix)?.from;
    this.element.append(new Level(this.shared, this.prefix, this, from, AbortSignal.any([this.signal, this.#opened.signal])).element);
  }

  #toggle() {
    if (!this.#opened) {
      this.shared.view.turn(this.prefix, null);
      return this.open();
    }
    this.shared.view.close(this.prefix);
    this.toggle.ariaExpanded = false;
    this.#opened.abort();
    this.#opened = null;
    this.element.querySelector('.keys-level').remove();
  }
}

function keyRow({ place, chosen }, key, hidden) {
  const name = nameText(key.length > hidden ? key.subarray(hidden) : key); // a key may equal its prefix
  const attributes = { href: place.href({ key }), 'data-key': toBase64(key), 'aria-current': Boolean(chosen && equalBytes(chosen, key)), onclick: stayIfCurrent };
  return h('li', h('.keys-row', { 'data-entry': `key ${toBase64(key)}` }, h('a.keys-name', attributes, icon('M8 7.9v.2'), name)));
}

// stayIfCurrent keeps a second click from adding a step to the browser's history.
function stayIfCurrent(event) {
  if (this.ariaCurrent === 'true' && !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey)) event.preventDefault();
}

// nameText has a title, because a row is one line and may clip it.
function nameText(name) {
  return Object.assign(keyText(name, 120), { title: formatKey(name, 1024) });
}

// scrollToRow moves only the tree. scrollIntoView would move the window, too.
function scrollToRow(row) {
  const box = row.closest('.keys-tree');
  const [inner, outer] = [row.getBoundingClientRect(), box.getBoundingClientRect()];
  const bottom = outer.bottom - box.firstChild.lastChild.offsetHeight; // the pager covers the rest
  if (inner.bottom < outer.top || inner.top > bottom) box.scrollTop += inner.top - outer.top - outer.height / 3;
}

function icon(path) {
  return svg('svg', { viewBox: '0 0 16 16', 'aria-hidden': true }, svg('path', { d: path }));
}

function button(text, onclick) {
  return h('button', { type: 'button', onclick }, text);
}

// The arrow keys move as in a file manager.
function onkeydown(event) {
  const row = event.target.closest('.keys-row')?.firstChild;
  if (!row || event.altKey || event.metaKey || event.ctrlKey) return;
  const rows = [...this.querySelectorAll('.keys-name')];
  const at = rows.indexOf(row);
  const action = {
    ArrowDown: () => rows[at + 1]?.focus(),
    ArrowUp: () => rows[at - 1]?.focus(),
    ArrowRight: () => row.ariaExpanded === 'false' && row.click(),
    ArrowLeft: () => (row.ariaExpanded === 'true' ? row.click() : row.closest('.keys-level').closest('li')?.querySelector('.keys-name').focus()),
  }[event.key];
  if (!action) return;
  event.preventDefault();
  action();
}

/**
 * tree returns {element, refresh(), mark(key, {mayTurn})}; with mayTurn it goes to the key's page. It passes a promise of the root's usage
 * to showUsage whenever it reads that, and each new Place.view to onView.
 */
export function tree(place, { outages, showUsage, onView }, signal) {
  const shared = { place, outages, showUsage, refresh, view: new View(place, onView), chosen: place.key, mayTurn: false };
  const root = new Level(shared, place.prefix, null, place.view.from, signal);
  const readAt = h('span', `As of ${clock(Date.now())}`);
  const unavailable = h('.keys-outages', { role: 'status' }, outages.notice(place.prefix));
  function refresh() {
    readAt.textContent = `As of ${clock(Date.now())}`;
    fill(unavailable, outages.notice(place.prefix));
    root.refresh();
  }
  return {
    refresh,
    element: [unavailable, h('.keys-tree', { onkeydown }, root.element), h('.keys-as-of.muted.small', readAt, h('button.quiet', { type: 'button', onclick: refresh }, 'Refresh'))],
    mark(key, { mayTurn }) {
      Object.assign(shared, { chosen: key, mayTurn });
      const chosen = key && toBase64(key);
      for (const link of root.element.querySelectorAll('[data-key]')) link.ariaCurrent = link.dataset.key === chosen;
      root.reveal(key);
    },
  };
}
