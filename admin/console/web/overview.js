// The first page. Its parts are asked for at the same time, and each shows when its answer comes.

import { activities } from './activities.js';
import { call } from './api.js';
import { fromBase64, toHex } from './bytes.js';
import { showBusiest } from './callers.js';
import { h, update } from './dom.js';
import { number } from './format.js';
import { findings, isAbout, summary } from './health.js';
import { limitTable, mostUsedFirst } from './limit-table.js';
import { loadModule } from './modules.js';
import { nodeTable } from './nodes.js';
import { href } from './router.js';
import { card, heading } from './widgets.js';

export const stylesheet = 'overview.css';

const limitsMax = 5;

export function show(page) {
  const parts = { cluster: h('span.muted.small'), summary: h('.summary'), findings: h('div'), activities: h('.stack.activities'), nodes: h('.stack') };
  const regions = { summary: h('div', parts.summary), findings: h('.examination', parts.findings) };
  const traffic = h('section.stack.traffic');
  page.root.append(heading('Overview', null, parts.cluster), h('section.card.health', regions.summary, regions.findings), parts.activities, traffic, parts.nodes);
  showBusiest(page, page.root.appendChild(h('div')));

  let status, examination;
  function showHealth() {
    const current = isAbout(examination, status) ? examination : undefined;
    update(parts.summary, summary(status, current));
    update(parts.findings, findings(status, current));
  }

  page.poll({
    region: regions.summary,
    followers: [parts.findings, parts.activities, parts.nodes],
    every: () => 3000 + number(status?.shards), // each status has all leaders report
    load: (signal) => call('Status', {}, { signal }),
    render(answer) {
      status = answer;
      showHealth();
      update(parts.cluster, 'Cluster ', h('span.mono', toHex(fromBase64(status.cluster_id)).slice(0, 8)), ` · authentication ${status.auth_enabled ? 'on' : 'off'}`);
      update(parts.activities, activities(status), nearLimits(status.limits ?? []));
      update(parts.nodes, card('Nodes', nodeTable(status.node_infos ?? [])));
      examinations ??= examine(); // only now, or the first status would compete with the doctor's two
    },
  });

  let examinations;
  const examine = () => page.poll({
    region: regions.findings,
    every: () => 5000 + number(status.shards),
    patience: 20_000,
    load: (signal) => call('Doctor', {}, { signal, timeout: 30_000 }),
    render(answer) {
      examination = { ...answer, at: new Date(Date.now() - number(answer.age_seconds) * 1000) };
      showHealth();
    },
  });

  // The chart library is larger than all the rest, so nothing waits for it.
  const onWait = () => update(traffic, h('p.empty', 'The charts will load when the node is back.'));
  loadModule('./traffic.js', { signal: page.signal, onWait }).then(
    ({ showTraffic }) => {
      update(traffic);
      if (!page.signal.aborted) showTraffic(page, traffic);
    },
    () => update(traffic, h('p.empty', 'The charts could not be loaded. Reload the page.')));
}

function nearLimits(limits) {
  return limits.length > 0 && card('Limits at or near capacity',
    limitTable(mostUsedFirst(limits).slice(0, limitsMax)),
    h('p', h('a', { href: href('limits') }, limits.length > limitsMax ? `See all ${limits.length}` : 'See all limits')));
}
