// The page of callers: who takes the nodes' time, with which method, and for which keys.

import { call } from './api.js';
import { h, update } from './dom.js';
import { count, elapsed, latency, number, size } from './format.js';
import { href } from './router.js';
import { card, choice, heading, nodeLink, notice, table, wrappable } from './widgets.js';

const rowsMax = 100;
const overviewRows = 5;

const periods = [['', 'Now'], ['300', '5 min'], ['900', '15 min'], ['3600', 'Last hour']];

const time = (seconds) => (seconds > 0 ? latency(seconds) : '–');
const figure = (title, field, format) => ({ title, field, numeric: true, cell: (row) => format(number(row[field])) });

// The node has escaped names and prefixes.
const name = (text) => h('bdi.key', { dir: 'ltr' }, wrappable(text));
const prefixOf = ({ prefix }) => prefix && (prefix.endsWith('/') ? h('a', { href: href('keys', { prefix }) }, name(prefix)) : name(prefix));
const callerOf = (row) => name([row.user || row.certificate, row.host].filter(Boolean).join('@'));

// A narrow window has the three names below each other.
const who = [
  { title: 'Caller', cell: (row) => [callerOf(row), h('.narrow', wrappable(row.method)), h('.narrow', prefixOf(row))] },
  { title: 'Node', wide: true, cell: (row) => nodeLink(row.node) },
  { title: 'Method', cell: (row) => wrappable(row.method) },
  { title: 'Prefix', cell: (row) => prefixOf(row) || '–' },
];

const callFigures = [
  figure('Time', 'seconds', time),
  figure('Calls', 'calls', count),
  figure('Longest', 'max_seconds', time),
  figure('Sent', 'request_bytes', size),
  figure('Received', 'response_bytes', size),
  figure('Errors', 'errors', count),
  figure('Failed compares', 'failed_compares', count),
];

const watchFigures = [
  figure('Watches', 'watches', count),
  figure('Requests', 'calls', count),
  figure('Received', 'response_bytes', size),
  figure('Unread for', 'unread_seconds', time),
];

const isOfWatches = (row) => number(row.watches) > 0 && !row.seconds;

export function show(page) {
  const view = {
    period: periods.find(([period]) => period === page.query.get('period'))?.[0] ?? '',
    sort: callFigures.find(({ field }) => field === page.query.get('sort'))?.field ?? 'seconds',
  };
  const change = (changes) => {
    page.setQuery(Object.assign(view, changes));
    poll.refresh();
  };
  const order = h('select', { 'aria-label': 'Order', onchange: () => change({ sort: order.value }) },
    callFigures.map(({ title, field }) => h('option', { value: field, selected: field === view.sort }, `By ${title.toLowerCase()}`)));
  const content = h('.stack');
  const region = h('.stack', content);
  page.root.append(
    heading('Callers', 'Each call is counted on the node that receives it, and timed from arrival to response.',
      order, choice({ label: 'Period', options: periods, value: view.period, onchange: (period) => change({ period }) })),
    region);

  const poll = page.poll({
    region,
    load: (signal) => call('Callers', { seconds: Number(view.period) }, { signal }),
    render({ callers = [], missing_nodes: missing = [], window_seconds: seconds = 0 }) {
      const by = (field, a, b) => number(b[field]) - number(a[field]);
      callers.sort((a, b) => by(view.sort, a, b) || by('unread_seconds', a, b));
      update(content,
        missing.length > 0 && notice('warning', `These nodes are unreachable: ${missing.join(', ')}.`),
        card(`Calls in the last ${elapsed(seconds)}`, listing('Calls', callFigures, callers.filter((row) => !isOfWatches(row)), view.sort)),
        card('Open watches', listing('Open watches', watchFigures, callers.filter(isOfWatches))));
    },
  });
}

/** showBusiest fills a section of the overview. */
export function showBusiest(page, region) {
  const content = region.appendChild(h('div'));
  page.poll({
    region,
    load: (signal) => call('Callers', { limit: overviewRows }, { signal }),
    render: ({ callers = [] }) => update(content, card('Busiest callers',
      listing('Busiest callers', callFigures, callers.filter((row) => !isOfWatches(row))),
      h('p', h('a', { href: href('callers') }, 'See all callers')))),
  });
}

// In a narrow window a listing has one figure: the one that it is sorted by.
function listing(label, figures, rows, sort = figures[0].field) {
  const columns = [...who, ...figures.map((column) => ({ ...column, widest: column.field !== sort }))];
  return [
    h('.callers', table({ label, columns, items: rows.slice(0, rowsMax) })),
    rows.length > rowsMax && h('p.empty', `${count(rows.length - rowsMax)} smaller rows are not shown.`),
  ];
}
