// Who the user is, and the form that trades a name and a password for a token.
//
// A browser shows its certificate with every request, and the page can neither withhold nor change it. A token overrides it.

import { errorText, etcd, hasToken, setToken } from './api.js';
import { formatName } from './bytes.js';
import { h } from './dom.js';
import { sentence } from './format.js';
import { afterOutage } from './poll.js';

/** userControls returns the caller's name and a button for the header. It calls onLogin once a token is set. */
export function userControls(session, { onLogin, onLogout }) {
  const button = (text, onclick) => h('button.quiet', { type: 'button', onclick }, text);
  const name = session.user || session.certificate;
  return [
    name && h('bdi.user-name', { title: hasToken() ? 'Your user' : "The name in your browser's certificate" }, formatName(name, 24)),
    hasToken() ? button('Log out', onLogout) : session.auth_enabled && !session.root && button('Log in', () => showDialog(session, onLogin)),
  ];
}

function showDialog(session, onLogin) {
  const dialog = h('dialog.login-dialog', { 'aria-label': 'Log in', onclose: () => dialog.remove() },
    loginForm({ session, onLogin: () => (dialog.close(), onLogin()), onCancel: () => dialog.close() }));
  document.body.append(dialog);
  dialog.showModal();
}

function introduction({ admitted, refusal, certificate }) {
  const name = h('bdi.key', formatName(certificate ?? '', 64));
  if (admitted) return ["Your browser's certificate identifies you as ", name, '. Logging in with a password overrides the certificate until you log out or reload the page.'];
  if (certificate && /permission denied/.test(refusal)) return ["Your browser's certificate is for ", name, ', but the cluster has no user with that name. Log in with a password, or ask an administrator to add the user.'];
  return 'Authentication is enabled on this cluster. The console shows only what you have permission to read.';
}

/** loginForm returns the form. It shows `reason` at first, and calls onLogin once the token is set. onCancel is optional. */
export function loginForm({ session, reason, onLogin, onCancel }) {
  const name = h('input', { id: 'login-name', name: 'user', autocomplete: 'username', autocapitalize: 'none', spellcheck: 'false', required: true });
  const password = h('input', { id: 'login-password', name: 'password', type: 'password', autocomplete: 'current-password', required: true });
  const problem = h('p.problem', { id: 'login-problem', role: 'alert' }, reason);
  const button = h('button.primary', { type: 'submit' }, 'Log in');
  let attempt;

  async function onsubmit(event) {
    event.preventDefault();
    attempt?.abort();
    attempt = new AbortController();
    button.disabled = true;
    problem.textContent = '';
    try {
      setToken((await etcd('auth/authenticate', { name: name.value, password: password.value })).token);
      await onLogin();
    } catch (error) {
      problem.textContent = /invalid user ID or password/.test(error.message) ? 'Incorrect user name or password.' : sentence(errorText(error));
      password.select();
      afterOutage(error, attempt.signal, () => (problem.textContent = 'The node is available again. Log in once more.')); // only the user sends a password
    } finally {
      button.disabled = false;
    }
  }

  return h('form.card.login', { method: 'post', onsubmit },
    h('h1', 'Log in'),
    h('p.muted', introduction(session)),
    h('label', { for: name.id }, 'User'), name,
    h('label', { for: password.id }, 'Password'), password,
    problem, button, onCancel && h('button', { type: 'button', onclick: onCancel }, 'Cancel'),
    h('p.muted.small', 'Your login is not stored in the browser. Reloading the page logs you out.'));
}
