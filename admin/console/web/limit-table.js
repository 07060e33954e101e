// The table of limits and their use, for the page of limits and the overview.

import { formatKey, formatName, fromBase64 } from './bytes.js';
import { h } from './dom.js';
import { compact, count, number, percent, rate, size } from './format.js';
import { href } from './router.js';
import { badge, keyText, meter, table } from './widgets.js';

/** nearFraction of a bound is near it, as for package limitstatus. */
export const nearFraction = 0.8;

/** fractions returns how much of each bound is used. A bound that is not set, or whose use is not known, is undefined. */
export function fractions({ limit, quota, rate: use }) {
  return {
    keys: limit.keys && quota && number(quota.keys) / number(limit.keys),
    bytes: limit.bytes && quota && number(quota.bytes) / number(limit.bytes),
    rate: limit.rate && use && number(use.busiest_node_per_second) / number(limit.rate), // each node has a bucket of its own
  };
}

function largestFraction(info) {
  return Math.max(0, ...Object.values(fractions(info)).map(number));
}

/** stateOf returns a word for a limit, its tone, and a rank that is higher for worse states. */
export function stateOf(info) {
  const { limit, quota, rate: use } = info;
  if (quota?.full) return { word: 'full', tone: 'critical', rank: 4 };
  if (use?.refused_per_second > 0) return { word: 'throttled', tone: 'critical', rank: 3 };
  if (largestFraction(info) >= nearFraction) return { word: 'near', tone: 'warning', rank: 2 };
  if (((limit.keys || limit.bytes) && !quota) || (limit.rate && !use)) return { word: 'unknown', rank: 1 };
  return { word: 'ok', tone: 'good', rank: 0 };
}

/** mostUsedFirst sorts by state, and keeps the server's order within one, so that rows do not jump with each refresh. */
export function mostUsedFirst(limits) {
  return limits.toSorted((a, b) => stateOf(b).rank - stateOf(a).rank);
}

export function limitTable(limits, empty) {
  return h('.limits', table({
    label: 'Limits',
    items: limits,
    empty,
    columns: [
      { title: 'Prefix or user', cell: ({ limit }) => target(limit) },
      { title: 'State', cell: (info) => badge(stateOf(info).word, stateOf(info).tone) },
      { title: 'Keys', cell: (info) => quotaCell(info, 'keys', count, ' keys') },
      { title: 'Bytes', cell: (info) => quotaCell(info, 'bytes', size, '') },
      { title: 'Rate on the busiest node', cell: rateCell },
    ],
  }));
}

export function target({ prefix, user }) {
  if (user) return [h('span.muted', 'user '), h('bdi.key', formatName(user, 60))];
  return h('a', { href: href('keys', { prefix: formatKey(fromBase64(prefix)) }) }, keyText(fromBase64(prefix), 60));
}

function quotaCell(info, resource, format, unit) {
  if (!info.limit[resource]) return h('span.muted.unbounded', '–');
  const used = info.quota && (info.quota.exact ? '' : '~') + format(info.quota[resource]);
  return useCell(fractions(info)[resource], used, format(info.limit[resource]) + unit, info.quota?.full);
}

function rateCell(info) {
  if (!info.limit.rate) return h('span.muted.unbounded', '–');
  const refused = info.rate?.refused_per_second > 0;
  return [
    useCell(fractions(info).rate, info.rate && compact(info.rate.busiest_node_per_second), `${count(info.limit.rate)}/s`, refused),
    refused && h('.problem.small', `${rate(info.rate.refused_per_second)} rejected`),
  ];
}

function useCell(fraction, used, bound, reached) {
  if (fraction === undefined) return h('span.muted', `unknown of ${bound}`);
  const tone = fraction < nearFraction ? null : reached ? 'critical' : 'warning';
  return h('.use', h('span', used, h('span.muted', ` of ${bound}`)), h('span.muted', percent(fraction)), meter(fraction, tone));
}
