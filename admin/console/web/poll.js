// Keeps a part of a page current, and says so when it is not.
//
// Invariant: figures are either the answer to the last call, which is recent, or are marked as old with their time.

import { APIError, errorText, events, isOutage } from './api.js';
import { h } from './dom.js';
import { clock, sentence } from './format.js';

const polls = new Set();

/**
 * poll calls load(signal) and passes the result to render: at once, and `every` milliseconds after each answer, until the signal ends.
 * `every` may be a function. The poll rests while the tab is hidden.
 *
 * The element `region` is busy until the first answer. After an error, or when a call takes longer than `patience` milliseconds, it
 * has the class "stale" and begins with a note; what render has put there stays. So render into a child of region. The elements
 * `followers` show parts of the same answer elsewhere, and are greyed with it.
 *
 * The result's refresh() drops a call that is under way, and calls again: use it when the question has changed.
 */
export function poll({ signal, region, followers = [], every = 5000, patience = 4000, load, render }) {
  const note = h('p.stale-note', { role: 'status' });
  let attempt, nextTimer, overdueTimer;
  let loadedAt = 0;
  const interval = typeof every === 'function' ? every : () => every;

  function markStale(reason) {
    if (!region) return;
    note.textContent = loadedAt ? `Stale data from ${clock(loadedAt)}: ${reason}.` : sentence(reason);
    region.classList.add('stale');
    for (const element of followers) element.classList.add('stale-follower');
    region.removeAttribute('aria-busy');
    if (!note.isConnected) region.prepend(note);
  }

  function markCurrent() {
    loadedAt = Date.now();
    region?.classList.remove('stale');
    for (const element of followers) element.classList.remove('stale-follower');
    region?.removeAttribute('aria-busy');
    note.remove();
  }

  function rest() {
    attempt?.abort();
    clearTimeout(nextTimer);
    clearTimeout(overdueTimer);
  }

  async function refresh() {
    rest();
    if (signal.aborted || (document.hidden && attempt)) return;
    const current = (attempt = new AbortController());
    if (loadedAt && !note.isConnected) {
      const overdue = Date.now() - loadedAt > interval() + patience; // the tab was hidden, or the computer asleep
      overdueTimer = setTimeout(markStale, overdue ? 0 : patience, 'waiting for the node');
    }
    try {
      const result = await load(current.signal);
      if (current.signal.aborted) return;
      markCurrent();
      render(result);
    } catch (error) {
      if (current.signal.aborted) return;
      markStale(errorText(error));
      if (!(error instanceof APIError)) reportError(error);
    }
    if (current.signal.aborted) return;
    clearTimeout(overdueTimer);
    nextTimer = setTimeout(refresh, interval());
  }

  const handle = { refresh };
  polls.add(handle);
  signal.addEventListener('abort', () => {
    rest();
    polls.delete(handle);
  });
  document.addEventListener('visibilitychange', refresh, { signal });
  region?.setAttribute('aria-busy', 'true');
  refresh();
  return handle;
}

/**
 * afterOutage is for a call that no poll repeats. If its error is an outage, it calls retry once, at the node's next live heartbeat. So no
 * message about an outage outlasts it. The signal cancels that.
 */
export function afterOutage(error, signal, retry) {
  if (isOutage(error)) events.addEventListener('live', () => retry(), { once: true, signal });
}

/** refreshAll refreshes every part of the page, because the node has gone or is back. */
export function refreshAll() {
  for (const handle of polls) handle.refresh();
}
