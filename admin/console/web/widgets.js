// The elements that pages share. style.css has their looks.

import { formatKey, showKey } from './bytes.js';
import { h } from './dom.js';

/** heading returns the title of a page, with a sentence below and controls beside it. */
export function heading(title, lead, ...controls) {
  return h('header.page-heading', h('div', h('h1', { tabindex: -1 }, title), lead && h('p.muted', lead)), controls.length > 0 && h('.toolbar', controls));
}

/** card returns a box with a title. */
export function card(title, ...children) {
  return h('section.card', title && h('h2', title), children);
}

/**
 * table returns a table with a row for each item. A column is {title, cell(item), numeric, wide, widest}. A phone leaves the wide ones
 * out, and a narrow window the widest ones already. label names the table for screen readers. Without items the result is the sentence
 * `empty`.
 */
export function table({ label, columns, items, empty = 'None.' }) {
  if (items.length === 0) return h('p.empty', empty);
  const classes = (column) => [column.numeric && 'numeric', column.wide && 'wide', column.widest && 'widest'].filter(Boolean).join(' ') || null;
  return h('.table-scroll', { tabindex: 0, role: 'group', 'aria-label': label },
    h('table', { 'aria-label': label },
      h('thead', h('tr', columns.map((column) => h('th', { scope: 'col', class: classes(column) }, column.title)))),
      h('tbody', items.map((item) => h('tr', columns.map((column) => h('td', { class: classes(column) }, column.cell(item))))))));
}

/** facts returns a list of [name, value]. Entries that are false are left out. */
export function facts(...entries) {
  return h('dl.facts', entries.filter(Boolean).map(([name, value]) => [h('dt', name), h('dd', value)]));
}

/** badge returns a word with a tone: 'good', 'warning', 'critical', 'info' or none. The word carries the meaning. */
export function badge(text, tone) {
  return h('span.badge', { class: tone }, text);
}

/** notice returns a message in a box with a tone, as for badge. */
export function notice(tone, ...children) {
  return h('.notice', { class: tone }, children);
}

/** meter returns a bar that is filled to a fraction. It is decoration: put the number beside it. */
export function meter(fraction, tone) {
  return h('span.meter', { class: tone, 'aria-hidden': true }, h('span', { style: { width: `${Math.min(1, fraction || 0) * 100}%` } }));
}

/** keyText returns a key as text, cut after charactersMax. It wraps after separators, and its direction does not affect the text around it. */
export function keyText(key, charactersMax = 80) {
  const text = showKey(key, charactersMax);
  return h('bdi.key', { dir: 'ltr', title: text.endsWith('…') ? formatKey(key, 1024) : null }, wrappable(text));
}

/** wrappable returns the nodes of a text that may wrap after its separators. */
export function wrappable(text = '') {
  return text.split(/(?<=[^/:][/:@])/).map((name, i) => [i > 0 && h('wbr'), name]);
}

/** nodeLink returns a link to the page of a node. */
export function nodeLink(id, text = id) {
  return h('a', { href: `#/node/${id}`, 'aria-label': `Node ${id}` }, text);
}

/** choice returns a group of radio buttons that looks like one control. options are [value, text]. */
export function choice({ label, options, value, onchange }) {
  return h('.choice', { role: 'radiogroup', 'aria-label': label }, options.map(([option, text]) =>
    h('label', h('input', { type: 'radio', name: label, checked: option === value, onchange: () => onchange(option) }), h('span', text))));
}
