// What the page shows of a prefix: its size, the largest prefixes below it, its changes, and commands.

import { errorText } from './api.js';
import { fromBase64 } from './bytes.js';
import { command, commandLine } from './command.js';
import { fill, h } from './dom.js';
import { count, number, percent, size } from './format.js';
import { clip, covers, equalSpans, keySpan, prefixSpan } from './keys-spans.js';
import { tail } from './keys-tail.js';
import { about, refine } from './keys-usage.js';
import { card, keyText, meter, table } from './widgets.js';

const largestRows = 6;
const readableRows = 100;

/** prefixPanel returns {element, showUsage(promise)}. The tree reads the usage, which it needs, too. */
export function prefixPanel(place, signal) {
  const { prefix } = place;
  const readable = clip(place.readable, prefixSpan(prefix));
  const whole = covers(readable, prefixSpan(prefix));
  const summary = h('.stack', !whole && readableList(place, readable));
  let latest;

  async function showUsage(promise) {
    latest = promise;
    if (!whole) return;
    summary.ariaBusy = !summary.hasChildNodes();
    const content = await promise.then((usage) => usageView(place, usage, signal)).catch((error) => h('p.problem', `The size could not be determined: ${errorText(error)}.`));
    if (promise !== latest) return;
    summary.ariaBusy = null;
    fill(summary, content);
  }

  const element = [
    h('section.card', h('h2.keys-title', prefix.length > 0 ? keyText(prefix, 400) : 'All keys'), summary),
    readable.length === 1 && tail(place, readable[0], signal),
    whole && card('Commands', commands(prefix)),
  ];
  return { element, showUsage };
}

async function usageView(place, usage, signal) {
  if (!usage) return h('p.muted', 'The size is unknown while some of these keys are unavailable.');
  const mark = about(usage.exact);
  const largest = await Promise.all(usage.children.slice(0, largestRows).map((child) => refine(place, child, signal)));
  const figure = (value, name) => h('div', h('dt', name), h('dd', value));
  const mean = number(usage.keys) > 0 && figure(mark + size(number(usage.bytes) / number(usage.keys)), 'Mean per key');
  return [
    h('dl.keys-totals', figure(count(usage.keys), 'Keys'), figure(mark + size(usage.bytes), 'Size'), mean),
    largest.length > 0 && largestTable(place, usage, largest),
    !usage.exact && h('p.muted.small', '~ marks an estimate. Sizes include keys and values, but not old versions and replicas.'),
  ];
}

function largestTable(place, usage, largest) {
  const rest = usage.children.slice(largestRows);
  const sum = (field) => rest.reduce((total, child) => total + number(child[field]), number(usage[`other_${field}`]));
  const link = (prefix) => h('a', { href: place.href({ prefix }) }, keyText(prefix, 60));
  const precision = { exact: usage.exact, keysExact: usage.exact };
  const items = [
    ...largest.map((child) => ({ ...child, name: link(fromBase64(child.prefix)) })),
    { name: h('span.muted', 'other prefixes'), keys: sum('keys'), bytes: sum('bytes'), ...precision },
    { name: h('span.muted', 'keys at this level'), keys: usage.direct_keys, bytes: usage.direct_bytes, ...precision },
  ].filter((item) => number(item.keys) > 0);
  const all = items.reduce((total, item) => total + number(item.bytes), 0); // not usage.bytes: some items were counted again
  const fraction = (item) => number(item.bytes) / all;
  return table({
    label: 'The largest prefixes',
    items,
    columns: [
      { title: 'Largest prefixes', cell: (item) => item.name },
      { title: 'Keys', numeric: true, cell: (item) => about(item.keysExact) + count(item.keys) },
      { title: 'Size', numeric: true, cell: (item) => about(item.exact) + size(item.bytes) },
      { title: 'Share of bytes', wide: true, cell: (item) => h('.keys-fraction', meter(fraction(item)), percent(fraction(item))) },
    ],
  });
}

// readableList is for a user who may not read all of a prefix.
function readableList(place, spans) {
  if (spans.length === 0) return h('p.muted', 'You do not have permission to read these keys.');
  const describe = (span) => {
    const { start, end } = span;
    if (equalSpans(span, prefixSpan(start))) return ['the prefix ', h('a', { href: place.href({ prefix: start }) }, keyText(start))];
    if (equalSpans(span, keySpan(start))) return ['the key ', h('a', { href: place.href({ prefix: place.parentOf(start), key: start }) }, keyText(start))];
    const first = h('a', { href: place.href({ prefix: place.parentOf(start), from: start }) }, keyText(start));
    return ['the keys from ', first, end ? [' up to but excluding ', keyText(end)] : ' onward'];
  };
  return [
    h('p.muted', 'The tree shows only the keys that you have permission to read. Choose a prefix to see its size and its changes.'),
    h('ul.keys-readable', spans.slice(0, readableRows).map((span) => h('li', describe(span))),
      spans.length > readableRows && h('li.muted', `and ${count(spans.length - readableRows)} more`)),
  ];
}

function commands(prefix) {
  const some = prefix.length > 0;
  const flag = some ? ['--prefix', prefix] : [];
  return [
    command(commandLine('usage', ...flag.slice(1), '--exact'), 'Count exactly'),
    command(commandLine('kv', 'scan', ...flag, '--limit', '100'), 'List keys with their values'),
    command(commandLine('watch', ...flag), 'Print every change'),
    some && command(commandLine('kv', 'del-range', ...flag, '--dry-run'), 'Preview how many keys would be deleted with this prefix'),
  ];
}
