// The form that trades a name and a password for a token.

import { errorText, etcd, setToken } from './api.js';
import { h } from './dom.js';
import { sentence } from './format.js';

/** loginForm returns the form. It shows `reason` at first, and calls onLogin once the token is set. */
export function loginForm({ reason, onLogin }) {
  const name = h('input', { id: 'login-name', name: 'user', autocomplete: 'username', autocapitalize: 'none', spellcheck: 'false', required: true });
  const password = h('input', { id: 'login-password', name: 'password', type: 'password', autocomplete: 'current-password', required: true });
  const problem = h('p.problem', { id: 'login-problem', role: 'alert' }, reason);
  const button = h('button.primary', { type: 'submit' }, 'Log in');

  async function onsubmit(event) {
    event.preventDefault();
    button.disabled = true;
    problem.textContent = '';
    try {
      setToken((await etcd('auth/authenticate', { name: name.value, password: password.value })).token);
      await onLogin();
    } catch (error) {
      problem.textContent = /invalid user ID or password/.test(error.message) ? 'The user or the password is wrong.' : sentence(errorText(error));
      password.select();
    } finally {
      button.disabled = false;
    }
  }

  return h('form.card.login', { method: 'post', onsubmit },
    h('h1', 'Log in'),
    h('p.muted', 'Authentication is on in this cluster. The console shows what your user may read.'),
    h('label', { for: name.id }, 'User'), name,
    h('label', { for: password.id }, 'Password'), password,
    problem, button,
    h('p.muted.small', 'The browser stores nothing of the login: reloading the page ends it.'));
}
