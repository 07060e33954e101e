// The page of pins: the table of `kiloraft placement pins`.

import { placementText } from './advice.js';
import { call } from './api.js';
import { formatKey, fromBase64 } from './bytes.js';
import { command } from './command.js';
import { h, update } from './dom.js';
import { count, plural } from './format.js';
import { pinnedTo } from './pin-info.js';
import { href } from './router.js';
import { badge, card, heading, keyText, table } from './widgets.js';

export function show(page) {
  const content = h('div');
  const region = card(null, content);
  page.root.append(heading('Pins', 'A pin keeps the shards of a prefix on some nodes, or within a locality.'), region,
    card('Commands', command('kiloraft placement pins', 'List the pins in a terminal'), command('kiloraft placement pin --help', 'Learn how to pin a prefix')));

  page.poll({
    region,
    load: (signal) => call('ListPins', {}, { signal }),
    render: ({ pins = [] }) => update(content, table({
      label: 'Pins',
      items: pins,
      empty: 'No prefix is pinned.',
      columns: [
        { title: 'Prefix', cell: ({ pin }) => [prefixLink(fromBase64(pin.prefix)), h('.narrow.wraps', pinnedTo(pin))] },
        { title: 'Pinned to', wide: true, cell: ({ pin }) => h('span.wraps', pinnedTo(pin)) },
        { title: 'Shards', numeric: true, wide: true, cell: (info) => count(info.shards) },
        { title: 'Status', cell: status },
      ],
    })),
  });
}

// prefixLink leads to the prefix's shards. The label of a prefix that the user may not read leads nowhere.
function prefixLink(prefix) {
  const q = formatKey(prefix);
  return q.includes('(hidden') ? keyText(prefix) : h('a', { href: href('shards', { q }) }, keyText(prefix));
}

// status has the words of pins.StatusText.
function status({ known, shards, unmet_shards: unmet, obstacle }) {
  if (!known) return h('span.muted', 'not reported by placement yet');
  if (!unmet) return badge('met', 'good');
  return h('span.wraps', badge('not met', obstacle ? 'warning' : 'info'), ` by ${count(unmet)} of ${plural(shards, 'shard')}: `, placementText(obstacle ?? 'placement is moving them'));
}
