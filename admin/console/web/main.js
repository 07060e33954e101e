// The frame around all pages: who the user is, and whether the node answers and has a majority.

import { APIError, call, errorText, events, hasToken, setToken } from './api.js';
import { fill, h, update } from './dom.js';
import { clock, sentence } from './format.js';
import { loginForm, userControls } from './login.js';
import { refreshAll } from './poll.js';
import { forgetAddress, forgetAddressOfOthers, href, leave, pages, route } from './router.js';
import { isDark, onThemeChange, toggleTheme } from './theme.js';
import { heading, notice } from './widgets.js';

const heartbeatMilliseconds = 3000;
const heartbeatTimeoutMilliseconds = 5000;
const otherNodesMax = 4;

const main = document.getElementById('main');

let session; // the node's last answer that said who the user is
let otherNodes = []; // {node_id, address} of those whose console the browser can reach like this one
let answeredAt = 0;
let condition = 'connecting'; // then 'live', 'no-majority' or 'unreachable'
let heartbeatTimer;
let heartbeats = 0; // the number of the latest one
let waiting = false; // for its answer

// heartbeat asks the node who the user is. The answer of an earlier heartbeat is dropped: it may be about an earlier token.
async function heartbeat() {
  clearTimeout(heartbeatTimer);
  if (document.hidden && session) return;
  const number = ++heartbeats;
  waiting = true;
  const answer = await call('WhoAmI', {}, { timeout: heartbeatTimeoutMilliseconds }).catch((error) => error);
  if (number !== heartbeats) return;
  waiting = false;
  heartbeatTimer = setTimeout(heartbeat, heartbeatMilliseconds);
  if (answer instanceof APIError) return setCondition('unreachable', answer);
  answeredAt = Date.now();
  const before = session;
  if (!answer.undecided) session = answer; // a node that is starting or cut off cannot tell, which ends no login
  setCondition(answer.not_ready || answer.undecided ? 'no-majority' : 'live', answer);
  if (answer.undecided) return;
  if (!before || identity(before) !== identity(session)) showSession();
  else if (condition === 'live') events.dispatchEvent(new Event('live'));
}

function identity({ auth_enabled, admitted, user, root, monitor, readable }) {
  return JSON.stringify([auth_enabled, admitted, user, root, monitor, readable]);
}

// setCondition shows a condition. Its cause is an APIError or the node's answer.
function setCondition(next, cause) {
  const changed = condition !== next && condition !== 'connecting';
  document.body.dataset.condition = condition = next;
  document.body.toggleAttribute('data-stale', condition !== 'live');
  const node = session?.node ? `Node ${session.node}` : 'The node';
  const word = { live: 'live', 'no-majority': 'not ready', unreachable: 'unreachable' }[condition];
  update(document.getElementById('condition'), h('span.dot'), h('span', h('span.wide', `${node} · `), word));
  update(document.getElementById('banner'), bannerText(node, cause));
  if (changed) refreshAll();
}

function bannerText(node, cause) {
  const links = otherNodes.map(({ node_id: id, address }, i) =>
    [i > 0 && ', ', h('a', { href: `${location.protocol}//${address}${location.pathname}${location.hash}` }, `node ${id}`)]);
  const elsewhere = links.length > 0 ? ['Try the console on ', links, '.'] : 'The console is also available on every other node.';
  switch (condition) {
    case 'unreachable':
      return h('p',
        h('strong', cause.unreachable ? `${node} at ${location.host} is unreachable. ` : `${node} denied access to the console: ${errorText(cause)}. `),
        answeredAt > 0 && `The data shown is stale. The last response arrived at ${clock(answeredAt)}. `,
        'The page retries automatically. ', elsewhere);
    case 'no-majority':
      return h('p', h('strong', `${node} cannot serve requests. `), sentence(cause.not_ready || 'it cannot verify your identity'),
        session && ' The data shown comes from this node only and may be stale.', ' ', elsewhere);
  }
  return null;
}

// showSession shows the login or the page, for a user who has changed. Nothing of the earlier user stays.
function showSession() {
  leave();
  const visible = !session.admitted ? [] : pages.filter((page) => !page.unlisted && (page.anyUser || session.monitor));
  fill(document.getElementById('navigation'), visible.map((page) => h('a', { href: href(page.name) }, page.title)));
  fill(document.getElementById('user'), session.admitted && userControls(session, { onLogin: logIn, onLogout: logOut }));
  fill(main);
  document.title = 'Kiloraft';
  if (session.admitted) return Promise.all([route(main, session, { justAnswered: true }), findOtherNodes()]);
  if (!session.auth_enabled) return fill(main, h('.page', heading('No access'), notice('warning', sentence(session.refusal))));
  const reason = hasToken() ? 'Your login has expired, or the password has changed. Log in again.' : '';
  setToken('');
  document.title = 'Log in · Kiloraft';
  fill(main, loginForm({ session, reason, onLogin: heartbeat }));
  main.querySelector('input').focus();
}

// findOtherNodes remembers where else to go when this node fails. Nodes only know each other's cluster ports.
async function findOtherNodes() {
  const { node_id: self, nodes = [] } = await call('Info').catch(() => ({})); // the banner does without
  const onClusterPort = nodes.some((node) => node.node_id === self && node.address === location.host);
  otherNodes = onClusterPort ? nodes.filter((node) => node.node_id !== self && node.address).slice(0, otherNodesMax) : [];
}

// logIn replaces the user of a certificate with that of a token, who may be the same.
function logIn() {
  session = { ...session, admitted: false };
  return heartbeat();
}

function logOut() {
  setToken('');
  forgetAddress();
  session = { ...session, admitted: false, user: '', root: false, monitor: false, readable: [] }; // as the node will answer, so the form stays
  showSession();
  heartbeat();
}

function labelThemeButton() {
  const button = document.getElementById('theme');
  button.title = button.ariaLabel = `Switch to the ${isDark() ? 'light' : 'dark'} theme`;
}

document.getElementById('theme').addEventListener('click', toggleTheme);
document.getElementById('skip').addEventListener('click', () => main.focus());
document.addEventListener('visibilitychange', heartbeat);
addEventListener('hashchange', () => (session?.admitted ? route(main, session, { focus: true }) : forgetAddressOfOthers('')));
events.addEventListener('trouble', () => condition !== 'unreachable' && !waiting && heartbeat());
onThemeChange(labelThemeButton);
labelThemeButton();
heartbeat();
