// The live list of the changes of a span.
//
// Invariant: between two rows no change is missing, unless a row between them says so.
//
// The watch is open only while it is wanted and the tab can be seen: a browser has six connections to a node for all its tabs. It
// resumes after the last revision that it has seen. If more comes than a person could read, it rests and goes on at the newest revision,
// so that a page does not make a node send all that a busy cluster writes.

import { APIError, Code, errorText, etcdStream } from './api.js';
import { fromBase64 } from './bytes.js';
import { fill, h } from './dom.js';
import { clock, count } from './format.js';
import { rangeOf } from './keys-spans.js';
import { preview } from './keys-value.js';
import { badge, keyText } from './widgets.js';

const rowsMax = 200;
const eventsPerSecondMax = 500;
const bytesPerSecondMax = 8 << 20;
const restMilliseconds = 2000; // after a break, and after too many changes
const silenceMillisecondsMax = 15_000; // a quiet watch reports progress every 5 s
const drawMilliseconds = 200;

/** Follower reads the changes of a span. It calls onEvent(event), onGap(text) and onState(state, reason). */
class Follower {
  #next = 0n; // the first revision that has not come; 0n: begin now
  #skipped = ''; // why the next watch begins at the newest revision, and not at #next

  constructor(span, callbacks) {
    Object.assign(this, { span, ...callbacks });
  }

  async run(signal) {
    while (!signal.aborted) {
      const silent = new AbortController();
      try {
        await this.#watch(AbortSignal.any([signal, silent.signal]), () => silent.abort(new APIError(Code.unavailable, 'the node is unreachable')));
      } catch (error) {
        if (signal.aborted) return;
        if (!(error instanceof APIError)) throw error;
        this.onState('interrupted', errorText(error));
      }
      await new Promise((resolve) => setTimeout(resolve, restMilliseconds));
    }
  }

  // watch returns when it has decided to skip changes.
  async #watch(signal, onSilence) {
    const start = this.#skipped ? 0n : this.#next;
    const request = { create_request: { ...rangeOf(this.span), start_revision: String(start), progress_notify: true, fragment: true } };
    let timer = setTimeout(onSilence, silenceMillisecondsMax);
    let calmTimer;
    let second = { began: 0 };
    try {
      for await (const response of etcdStream('watch', request, { signal })) {
        signal.throwIfAborted();
        clearTimeout(timer);
        timer = setTimeout(onSilence, silenceMillisecondsMax);
        if (performance.now() > second.began + 1000 || !second.began) second = { began: performance.now(), events: 0, bytes: 0 };
        // In a flood new rows push out the one that names a gap. So the state says it, until a watch has kept up for a while.
        if (response.created && !response.canceled) calmTimer = setTimeout(this.onState, this.#skipped ? restMilliseconds : 0, 'live');
        const reason = this.#receive(response, start, second);
        if (reason) return this.onState('skipping', (this.#skipped = reason));
      }
      throw new APIError(Code.unavailable, 'the node closed the watch');
    } finally {
      clearTimeout(timer);
      clearTimeout(calmTimer);
    }
  }

  // receive returns the reason to skip what follows, if there is one. second has what has come within this second.
  #receive({ header, created, canceled, compact_revision: compacted, cancel_reason: reason, events, fragment }, start, second) {
    if (canceled && compacted) return 'they were compacted before the watch resumed';
    if (canceled) throw new APIError(Code.unavailable, reason ?? 'the node closed the watch');
    if (created) return this.#begin(BigInt(header.revision), start);
    if (!events) return void (this.#next = BigInt(header.revision) + 1n); // progress
    for (const event of events) {
      if (second.events >= eventsPerSecondMax || second.bytes >= bytesPerSecondMax) {
        this.#next = BigInt(event.kv.mod_revision);
        return 'they arrive faster than this page reads them';
      }
      second.events++;
      second.bytes += 0.75 * (event.kv.key.length + (event.kv.value?.length ?? 0));
      this.onEvent(event);
    }
    // A watch cannot resume within a revision.
    this.#next = BigInt(events.at(-1).kv.mod_revision) + (fragment ? 0n : 1n);
    return fragment && 'a single revision contains too many changes';
  }

  #begin(revision, start) {
    if (this.#skipped) this.onGap(`Changes from revision ${count(this.#next)} to ${count(revision)} were skipped: ${this.#skipped}.`);
    if (start === 0n) this.#next = revision + 1n;
    this.#skipped = '';
  }
}

/** tail returns the card with the changes of a span. It watches nothing before the user asks. */
export function tail(place, span, signal) {
  const status = h('span.keys-status', { role: 'status' });
  const toggle = h('button.primary', { type: 'button', onclick: () => want(!wanted) }, 'Watch');
  const clear = h('button', { type: 'button', hidden: true, onclick: clearRows }, 'Clear');
  const rows = h('tbody');
  const list = h('.keys-tail', { hidden: true, tabindex: 0, role: 'group', 'aria-label': 'Changes, newest first' },
    h('table', h('thead', h('tr', h('th.wide', 'Seen'), h('th.numeric.wide', 'Revision'), h('th', 'Change'), h('th', 'Key and value'))), rows));
  const note = h('p.muted', 'Puts and deletes appear here as they happen.');
  let [wanted, running, waiting, drawTimer] = [false, null, [], 0];

  const follower = new Follower(span, {
    onEvent: (event) => add(changeRow.bind(null, place, summarize(event))),
    onGap: (text) => add(() => h('tr.keys-gap', h('td', { colspan: 4 }, text))),
    onState,
  });

  function onState(state, reason) {
    if (status.dataset.state === state && !reason) return;
    status.dataset.state = state;
    fill(status, badge(state, { live: 'good', skipping: 'warning', interrupted: 'critical' }[state]));
    note.textContent = {
      connecting: 'Starting the watch.',
      live: `Showing up to ${rowsMax} recent changes, newest first.`,
      skipping: `Skipping changes: ${reason}. The watch continues from the latest revision.`,
      paused: 'The watch is paused and will resume where it left off.',
      interrupted: `The watch was interrupted: ${reason}. It will resume where it left off.`,
    }[state];
  }

  function want(on) {
    wanted = on;
    toggle.textContent = on ? 'Pause' : 'Resume';
    toggle.classList.toggle('primary', !on);
    follow();
  }

  function follow() {
    running?.abort();
    if (!wanted && !running) return;
    onState(wanted && !document.hidden ? 'connecting' : 'paused');
    if (wanted && !document.hidden) follower.run(AbortSignal.any([signal, (running = new AbortController()).signal]));
  }

  function add(buildRow) {
    if (waiting.push(buildRow) > rowsMax) waiting.shift();
    drawTimer ||= setTimeout(draw, drawMilliseconds);
  }

  function draw() {
    rows.prepend(...waiting.reverse().map((buildRow) => buildRow()));
    [waiting, drawTimer] = [[], 0];
    while (rows.childElementCount > rowsMax) rows.lastChild.remove();
    list.hidden = clear.hidden = !rows.hasChildNodes();
  }

  function clearRows() {
    toggle.focus();
    fill(rows);
    list.hidden = clear.hidden = true;
  }

  document.addEventListener('visibilitychange', follow, { signal });
  return h('section.card.keys-changes', h('.keys-head', h('h2', 'Changes'), status, h('.toolbar', clear, toggle)), note, list);
}

// summarize keeps only the beginning of a value, which may have megabytes.
function summarize({ type, kv }) {
  const change = type === 'DELETE' ? 'deleted' : kv.version === '1' ? 'created' : 'updated';
  return { change, seen: Date.now(), revision: kv.mod_revision, key: fromBase64(kv.key), value: fromBase64(kv.value?.slice(0, 200)) };
}

function changeRow(place, { change, seen, revision, key, value }) {
  return h('tr',
    h('td.muted.wide', clock(seen)), h('td.numeric.wide', count(revision)),
    h('td', badge(change, { deleted: 'critical', created: 'good', updated: 'info' }[change])),
    h('td', h('a', { href: place.href({ key }) }, keyText(key.length > place.prefix.length ? key.subarray(place.prefix.length) : key, 160)),
      h('.keys-preview.mono.muted', h('bdi', { dir: 'ltr' }, preview(value)))));
}
