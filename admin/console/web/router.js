// Shows the page that the address names: #/NAME/PATH?QUERY. A page is a module that is loaded when it is first shown:
//
//   export const stylesheet = 'example.css'; // optional
//   export function show(page) {
//     page.root.append(heading('Example'));
//     return (page) => {}; // optional: it is called, instead of show, when only the path or the query changes
//   }

import { hasToken } from './api.js';
import { formatName } from './bytes.js';
import { fill, h } from './dom.js';
import { loadModule } from './modules.js';
import { poll } from './poll.js';
import { heading, notice } from './widgets.js';

/** pages are in the order of the navigation, unless they are unlisted. Only those for anyUser are shown to users without the role root. */
export const pages = [
  { name: 'overview', title: 'Overview', module: './overview.js' },
  { name: 'heatmap', title: 'Heat map', module: './heatmap.js' },
  { name: 'callers', title: 'Callers', module: './callers.js' },
  { name: 'shards', title: 'Shards', module: './shards.js' },
  { name: 'pins', title: 'Pins', module: './pins.js' },
  { name: 'keys', title: 'Keys', module: './keys.js', anyUser: true },
  { name: 'limits', title: 'Limits', module: './limits.js' },
  { name: 'operations', title: 'Operations', module: './operations.js' },
  { name: 'events', title: 'Events', module: './events.js' },
  { name: 'node', title: 'Node', module: './node.js', unlisted: true },
];

/**
 * href returns the address of a page: href('shards/7'), href('keys', {key: formatKey(key)}). Empty parameters are left out, and one with
 * an array is repeated.
 */
export function href(path, parameters = {}) {
  const pairs = Object.entries(parameters).flatMap(([name, value]) => [value].flat().map((item) => [name, item]));
  const query = new URLSearchParams(pairs.filter(([, value]) => (value ?? '') !== ''));
  return `#/${path}${query.size > 0 ? `?${query.toString().replaceAll('%2F', '/')}` : ''}`;
}

/** Page is what a module gets. */
class Page {
  #ended = new AbortController();
  /** root is the element to fill. */
  root = h('.page');
  /** signal ends when the user leaves the page. */
  signal = this.#ended.signal;
  /** path has the parts of the address after the page's name, and query its URLSearchParams. */
  path;
  query;
  /** address has both. */
  address;

  /** session is the answer to WhoAmI: {node, auth_enabled, user, root, readable, …}. */
  constructor(name, session) {
    Object.assign(this, { name, session });
  }

  /** poll is that of poll.js, until the user leaves the page. */
  poll(options) {
    return poll({ signal: this.signal, ...options });
  }

  /** setAddress changes the address without a step in the browser's history, and without calling the module. */
  setAddress(address) {
    if (location.hash !== this.address) return; // the user has followed a link, and route is about to be called
    history.replaceState(history.state, '', address);
    [this.address, this.query] = [location.hash, readAddress().query];
  }

  /** setQuery is setAddress for the page's parameters. */
  setQuery(parameters) {
    this.setAddress(href([this.name, ...this.path].join('/'), parameters));
  }

  setTitle(title) {
    document.title = `${title} · Kiloraft`;
  }

  end() {
    this.#ended.abort();
  }
}

function readAddress() {
  const [, path, query] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/s);
  const [name, ...rest] = path.split('/').filter(Boolean);
  return { name, path: rest, query: new URLSearchParams(query) };
}

let current; // {page, navigate}

/** leave ends the page that is shown. */
export function leave() {
  current?.page.end();
  current = undefined;
}

/** forgetAddress replaces the address, which may name a key, with that of the home page. */
export function forgetAddress() {
  history.replaceState(null, '', '#/');
}

/**
 * forgetAddressOfOthers calls forgetAddress if another user than this one has logged in and visited the address. A page cannot delete
 * the browser's history, so route notes that user in each entry. An address that nobody has visited stays, so links survive a login.
 */
export function forgetAddressOfOthers(user) {
  if (history.state?.user !== undefined && history.state.user !== user) forgetAddress();
}

/**
 * route shows the page of the address in main. With focus, it then moves the keyboard's focus there. justAnswered is an option of
 * loadModule.
 */
export async function route(main, session, { focus = false, justAnswered = false } = {}) {
  forgetAddressOfOthers(session.user);
  if (hasToken()) history.replaceState({ user: session.user }, '');
  const { name = session.monitor ? 'overview' : 'keys', path, query } = readAddress();
  const place = { path, query, address: location.hash };
  if (current?.page.name === name && current.navigate) return current.navigate(Object.assign(current.page, place));

  leave();
  const page = Object.assign(new Page(name, session), place);
  const shown = (current = { page });
  const entry = pages.find((p) => p.name === name);
  page.setTitle(entry?.title ?? 'No such page');
  for (const link of document.querySelectorAll('#navigation a')) link.ariaCurrent = link.hash === href(name) ? 'page' : null;

  let waiting;
  const onWait = () => waiting || fill(main, (waiting = h('.page', heading(entry.title), notice('info', 'This page will load when the node is back.'))));
  const { show } = await moduleOf(entry, session, { signal: page.signal, onWait, justAnswered });
  if (page.signal.aborted) return;
  fill(main, page.root);
  const navigate = show(page);
  if (typeof navigate === 'function') shown.navigate = navigate;
  if (focus) {
    scrollTo(0, 0);
    if (!main.contains(document.activeElement)) (main.querySelector('h1[tabindex]') ?? main).focus({ preventScroll: true });
  }
}

async function moduleOf(entry, session, options) {
  const message = (title, ...text) => ({ show: (page) => page.root.append(heading(title), notice('info', text)) });
  if (!entry) return message('No such page', 'The console has no page at this address. ', h('a', { href: '#/' }, 'Go to the home page.'));
  if (!entry.anyUser && !session.monitor) {
    return message(entry.title, 'Only users with the root role or the monitor privilege can view this page, and ', h('bdi.key', formatName(session.user ?? '', 64)),
      ' has neither. ', h('a', { href: href('keys') }, 'Browse the keys that you can read.'));
  }
  try {
    return await loadModule(entry.module, options);
  } catch (error) {
    if (!options.signal.aborted) reportError(error);
    return message(entry.title, 'This page could not be loaded. ', h('button', { type: 'button', onclick: () => location.reload() }, 'Reload'));
  }
}
