// Shows how two versions of a value differ. The bytes that are compared, the work of the comparison and the rows are all bounded.

import { h } from './dom.js';
import { count, plural, size } from './format.js';
import { formatsOf, hexColumns, shownBytesMax, toText, visible } from './keys-value.js';
import { diffArrays } from './third_party/jsdiff/diff/array.js';

const editsMax = 1000; // lines; beyond that, one version is shown as removed and the other as added
const runRowsMax = 100; // of removed or added lines in a row
const rowsMax = 600;
const contextLines = 3;
const contextCharacters = 120;
const changedCharactersMax = 2000; // of a line

/** diffView returns the nodes that show the step from one value to another. */
export function diffView(before, after) {
  const first = commonLength(before, after);
  if (first === before.length && first === after.length) return h('p.muted', 'The value is unchanged.');

  const cut = Math.max(before.length, after.length) > shownBytesMax;
  const offset = cut && first > shownBytesMax / 2 ? (first - 256) & ~15 : 0; // a change at the end of a large value is found, too
  const [one, other] = [formatsOf(before)[0], formatsOf(after)[0]];
  const format = one === 'hex' || other === 'hex' ? 'hex' : one === other && offset === 0 ? one : 'text';
  const linesIn = (chosen) => [before, after].map((value) => (value.length > 0 ? toText(value, chosen, { offset, hexColumns: hexColumns() }).split('\n') : []));
  let lines = linesIn(format);
  const incomplete = format === 'kubernetes' && lines.some((side) => side.at(-1) === '…');
  if (incomplete || lines[0].join('\n') === lines[1].join('\n')) lines = linesIn('text'); // the format leaves out what differs, like JSON's white space

  const rows = diffRows(...lines);
  return [
    h('.keys-diff', { class: format, dir: 'ltr', tabindex: 0, role: 'group', 'aria-label': 'Changes from the previous version' },
      rows.slice(0, rowsMax), rows.length > rowsMax && skipped('further differences are not shown')),
    cut && h('p.muted.small', `Only ${size(shownBytesMax)} are compared, starting at byte ${count(offset)}. The preceding bytes are identical.`),
  ];
}

function commonLength(a, b) {
  let n = 0;
  while (n < a.length && n < b.length && a[n] === b[n]) n++;
  return n;
}

function diffRows(before, after) {
  const runs = diffArrays(before, after, { maxEditLength: editsMax }) ?? [{ removed: true, value: before }, { added: true, value: after }];
  const rows = [];
  for (const [i, run] of runs.entries()) {
    if (rows.length > rowsMax) break;
    // Lines that replace as many others are compared with these, one by one.
    const other = runs[run.added ? i - 1 : i + 1];
    const partners = (other?.added || other?.removed) && other.value.length === run.value.length ? other.value : [];
    rows.push(...(run.added || run.removed ? changedRows(run, partners) : sameRows(run.value, i > 0, i < runs.length - 1)));
  }
  return rows;
}

function changedRows({ added, value: lines }, partners) {
  const rows = lines.slice(0, runRowsMax).map((line, i) => h(added ? 'ins' : 'del', changedLine(line, partners[i])));
  if (lines.length > runRowsMax) rows.push(skipped(`${plural(lines.length - runRowsMax, 'more line')} ${added ? 'added' : 'removed'}`));
  return rows;
}

function sameRows(lines, followsChange, precedesChange) {
  const row = (line) => h('div', visible(head(Array.from(line), 2 * contextCharacters)));
  const [top, bottom] = [followsChange ? contextLines : 0, precedesChange ? contextLines : 0];
  if (lines.length <= top + bottom + 1) return lines.map(row);
  return [...lines.slice(0, top).map(row), skipped(plural(lines.length - top - bottom, 'unchanged line')), ...lines.slice(lines.length - bottom).map(row)];
}

// changedLine marks what lies between the beginning and the end that a line has in common with its partner.
function changedLine(line, partner) {
  const own = Array.from(line);
  if (partner === undefined) return visible(head(own, changedCharactersMax));
  const other = Array.from(partner);
  const start = commonLength(own, other);
  const end = own.length - commonLength(own.slice(start).reverse(), other.slice(start).reverse());
  return [
    start > contextCharacters && '…', visible(own.slice(Math.max(0, start - contextCharacters), start).join('')),
    end > start && h('mark', visible(head(own.slice(start, end), changedCharactersMax))),
    visible(head(own.slice(end), contextCharacters)),
  ];
}

function head(characters, lengthMax) {
  return characters.slice(0, lengthMax).join('') + (characters.length > lengthMax ? '…' : '');
}

function skipped(text) {
  return h('.keys-skipped', text);
}
