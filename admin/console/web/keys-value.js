// Shows values as text, as indented JSON, as an object of Kubernetes, or in hex. At most shownBytesMax of a value reach the page.
//
// In the strings of this module, a byte that cannot be seen is the lone surrogate U+DC00 plus the byte, as in Python's surrogateescape.
// No valid UTF-8 has these, so a value that spells \x00 is told apart from one that has the byte.

import { decodeCharacter, formatKey, isVisible, toHex } from './bytes.js';
import { h } from './dom.js';
import { size } from './format.js';
import { isKubernetes, kubernetesText, kubernetesType } from './keys-kubernetes.js';

export const shownBytesMax = 64 << 10;
const indentDepthMax = 24; // or the text would grow with the square of the depth

const escapedBytes = /([\udc00-\udcff]+)/u;
// Some invisible characters belong to the spelling of what precedes them: the joiners, selectors and tags of an emoji, and the joiners,
// selectors, spaces and directional marks of scripts other than Latin. Elsewhere they would hide a difference, so they are escaped.
const otherScript = String.raw`[[\p{L}\p{M}\p{N}\p{P}]--[\p{scx=Latin}\p{scx=Greek}\p{scx=Cyrillic}\p{scx=Common}\p{Default_Ignorable_Code_Point}]]`;
const spelling = [
  String.raw`\p{RGI_Emoji}(?![\ufe0e\ufe0f\u200d])`,
  String.raw`\p{Extended_Pictographic}[\ufe0e\ufe0f\p{Emoji_Modifier}]?(?:\u200d(?=\p{Extended_Pictographic}))?`,
  String.raw`${otherScript}[\u200b-\u200f\u061c\p{Variation_Selector}\p{Zs}]{1,2}`,
  String.raw`[\u200e\u200f](?=${otherScript})`,
];
const spellingOrOther = new RegExp(String.raw`(${spelling.join('|')})|[^ -~\n\t\udc00-\udcff]`, 'gv');
const jsonToken = /"(?:[^"\\]|\\.)*"?|[{[][ \t\n\udc0d]*[\]}]|[{}[\],:]|[^ \t\n\udc0d{}[\],:"]+/gu;
// The lookaheads come first, or each blank of a long run would look back over all the others.
const fieldNames = { json: /(?=")(?<=^ *)("(?:[^"\\\n]|\\.)*")(?=: )/mu, kubernetes: /(?=\w)(?<=^ *)(\w+)(?=: | \{)/mu };

/** formatsOf returns the formats that suit a value, the best one first. */
export function formatsOf(value) {
  if (value.length <= shownBytesMax && isKubernetes(value)) return ['kubernetes', 'text', 'hex'];
  let text;
  try {
    text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(value);
  } catch {
    return ['hex', 'text'];
  }
  if (text.includes('\0')) return ['hex', 'text'];
  try {
    if (/^\s*[{[]/.test(text) && JSON.parse(text)) return ['json', 'text', 'hex'];
  } catch {
    // It is text.
  }
  return ['text', 'hex'];
}

/** toText returns the part of a value from an offset on, in a format. JSON and objects need the offset 0. */
export function toText(value, format, { offset = 0, bytesMax = shownBytesMax, hexColumns = 16 } = {}) {
  const end = Math.min(value.length, offset + bytesMax);
  if (format === 'hex') return hexDump(value, offset, end, hexColumns);
  if (format === 'kubernetes') return kubernetesText(value, (bytes) => toText(bytes, 'text').replaceAll('\n', '\udc0a'));
  let text = '';
  while (offset < end) {
    const [character, length] = decodeCharacter(value, offset);
    text += character || escaped([value[offset]]);
    offset += length;
  }
  text = text.replace(spellingOrOther, (match, spelled) => (spelled || isVisible(match) ? match : escaped(new TextEncoder().encode(match))));
  return format === 'json' ? indent(text) : text;
}

function escaped(bytes) {
  return String.fromCharCode(...Array.from(bytes, (byte) => 0xdc00 + byte));
}

function hexDump(value, start, end, columns) {
  const lines = [];
  for (let offset = start; offset < end; offset += columns) {
    const bytes = value.subarray(offset, Math.min(end, offset + columns));
    const hex = toHex(bytes).replace(/../g, '$& ').replace(/^.{24}(?=.)/, '$& ');
    const ascii = String.fromCharCode(...bytes).replace(/[^ -~]/g, '·');
    lines.push(`${offset.toString(16).padStart(6, '0')}  ${hex.padEnd(columns > 8 ? 3 * columns + 1 : 3 * columns)} ${ascii}`);
  }
  return lines.join('\n');
}

// indent moves only white space. JSON.stringify would round large numbers, drop repeated names and reorder others.
function indent(json) {
  let [text, depth] = ['', 0];
  const newLine = () => `\n${'  '.repeat(Math.min(depth, indentDepthMax))}`;
  for (const [token] of json.matchAll(jsonToken)) {
    if (token === '{' || token === '[') {
      depth++;
      text += token + newLine();
    } else if (token === '}' || token === ']') {
      depth--;
      text += newLine() + token;
    } else if ('{['.includes(token[0])) {
      text += token[0] + token.at(-1);
    } else {
      text += token === ',' ? `,${newLine()}` : token === ':' ? ': ' : token;
    }
  }
  return text;
}

/** visible returns the nodes for a text of toText. Bytes that cannot be seen are \xNN, in a colour of their own. */
export function visible(text) {
  const hex = (run) => toHex(Uint8Array.from(run, (unit) => unit.charCodeAt(0) & 0xff)).replace(/../g, '\\x$&');
  return text.split(escapedBytes).map((piece, i) => (i % 2 === 1 ? h('span.keys-byte', hex(piece)) : piece));
}

/** valueView returns a value in a box that scrolls. */
export function valueView(value, format) {
  if (value.length === 0) return h('p.muted', 'The value is empty.');
  const text = toText(value, format, { hexColumns: hexColumns() });
  const content = !fieldNames[format] ? visible(text) : text.split(fieldNames[format]).map((piece, i) => (i % 2 === 1 ? h('span.keys-field', visible(piece)) : visible(piece)));
  const box = h('pre.keys-value', { class: format, dir: 'ltr', tabindex: 0, role: 'group', 'aria-label': 'Value' });
  for (const node of content.flat()) if (node !== '') box.append(node); // they may be too many for the arguments of one call
  return [box, value.length > shownBytesMax && h('p.muted.small', `Showing the first ${size(shownBytesMax)} of ${size(value.length)}.`)];
}

export function hexColumns() {
  return matchMedia('(max-width: 640px)').matches ? 8 : 16;
}

/** preview returns the beginning of a value, or the type of an object, for a row of a table. */
export function preview(value) {
  const type = kubernetesType(value);
  if (type) return type.map((name) => formatKey(name)).join(' '); // what follows in protobuf is mostly the key again
  const bytesMax = 120;
  return [visible(toText(value, 'text', { bytesMax }).replace(/\s+/g, ' ')), value.length > bytesMax && '…'];
}
