// The page of limits: quotas and rates with their use, and the commands that change them.

import { call } from './api.js';
import { formatKey, formatName, fromBase64 } from './bytes.js';
import { command, commandLine } from './command.js';
import { h, update } from './dom.js';
import { count, plural } from './format.js';
import { fractions, limitTable, mostUsedFirst, nearFraction, stateOf, target } from './limit-table.js';
import { card, heading } from './widgets.js';

const rowsMax = 100;
const commandsMax = 5;

export function show(page) {
  const filter = h('input.search', { type: 'search', 'aria-label': 'Filter by prefix or user', placeholder: 'Filter by prefix or user', value: page.query.get('q'), spellcheck: 'false' });
  const content = h('.stack');
  const region = h('.stack', content);
  page.root.append(heading('Limits', 'A full prefix rejects new keys, but reads and deletes still work. Rate limits apply per node.', filter), region);

  let limits;
  const render = () => limits && update(content, limits.length > 0 ? listing(limits, filter.value) : introduction());
  filter.addEventListener('input', () => {
    page.setQuery({ q: filter.value });
    render();
  });
  page.poll({
    region,
    load: (signal) => call('ListLimits', {}, { signal }),
    render(answer) {
      limits = mostUsedFirst(answer.limits ?? []);
      filter.hidden = limits.length === 0;
      render();
    },
  });
}

function listing(limits, text) {
  const matching = limits.filter(({ limit }) => (limit.user ? formatName(limit.user) : formatKey(fromBase64(limit.prefix))).includes(text));
  const tight = matching.filter((info) => stateOf(info).rank >= 2).slice(0, commandsMax);
  return [
    card(null, limitTable(matching.slice(0, rowsMax), `None of the ${plural(limits.length, 'limit')} matches.`),
      matching.length > rowsMax && h('p.empty', `${count(matching.length - rowsMax)} more are not shown. Use the filter to find them.`)),
    h('.columns',
      tight.length > 0 && card('Raise limits', tight.map((info) => command(doubling(info), ['Double the limits at or near capacity for ', target(info.limit)]))),
      card('Change limits', examples(), command('kiloraft limit remove tenants/a/', 'Remove a limit'))),
  ];
}

// doubling returns the command that doubles the bounds that are nearly used, or reached.
function doubling(info) {
  const { limit } = info;
  const used = fractions(info);
  const isTight = (bound) => used[bound] >= nearFraction || (bound === 'rate' && info.rate?.refused_per_second > 0);
  const bounds = ['keys', 'bytes', 'rate'].filter((bound) => limit[bound]);
  const flags = (bounds.some(isTight) ? bounds.filter(isTight) : bounds).flatMap((bound) => [`--${bound}`, BigInt(limit[bound]) * 2n]);
  return commandLine('limit', 'set', ...(limit.user ? ['--for-user', formatName(limit.user)] : [fromBase64(limit.prefix)]), ...flags);
}

function introduction() {
  return card('No limits are set', h('p.muted.lead', 'Limits prevent one tenant from using up the storage or throughput that others need.'), examples());
}

function examples() {
  return [
    command('kiloraft limit set tenants/a/ --keys 100000 --bytes 1GiB', 'Limit the keys and bytes under a prefix'),
    command('kiloraft limit set /registry/events/ --rate 500', 'Limit the requests per second to a prefix'),
    command('kiloraft limit set --for-user alice --rate 1000', 'Limit the requests per second from a user'),
  ];
}
