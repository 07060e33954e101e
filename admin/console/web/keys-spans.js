// Prefixes, and the spans of keys that a user may read. A span is {start, end}; an end of null is no bound.

import { compareBytes, equalBytes, fromBase64, toBase64 } from './bytes.js';

const zero = Uint8Array.of(0);

/** nextKey returns the first key after a key. */
export function nextKey(key) {
  const next = new Uint8Array(key.length + 1);
  next.set(key);
  return next;
}

/** prefixSpan returns the span of the keys that begin with a prefix. No key is empty, so the first of all is \x00. */
export function prefixSpan(prefix) {
  const last = prefix.findLastIndex((byte) => byte !== 0xff);
  const end = last < 0 ? null : prefix.slice(0, last + 1);
  if (end) end[last]++;
  return { start: prefix.length > 0 ? prefix : zero, end };
}

export function keySpan(key) {
  return { start: key, end: nextKey(key) };
}

export function equalSpans(a, b) {
  return equalBytes(a.start, b.start) && (a.end && b.end ? equalBytes(a.end, b.end) : a.end === b.end);
}

/** clip returns the parts of ordered spans that lie within another one. */
export function clip(spans, { start, end }) {
  return spans
    .map((span) => ({
      start: compareBytes(span.start, start) > 0 ? span.start : start,
      end: !end || (span.end && compareBytes(span.end, end) < 0) ? span.end : end,
    }))
    .filter((span) => !span.end || compareBytes(span.start, span.end) < 0);
}

/** covers reports whether spans that do not touch each other have all keys of another one. */
export function covers(spans, span) {
  return clip(spans, span).some((part) => equalSpans(part, span));
}

/** without returns the parts of ordered spans that lie outside other ordered ones. */
export function without(spans, holes) {
  if (holes.length === 0) return spans;
  const gaps = [zero, ...holes.map(({ end }) => end)].map((start, i) => ({ start, end: holes[i]?.start ?? null })).filter(({ start }) => start);
  return spans.flatMap((span) => clip(gaps, span));
}

/** readableSpans returns what the user of a session may read, in order. */
export function readableSpans(session) {
  return spansOf(session.readable ?? []);
}

/** spansOf is the inverse of rangeOf, for a list. */
export function spansOf(ranges) {
  return ranges.map(({ key, range_end: end }) => {
    const start = key ? fromBase64(key) : zero;
    return !end ? keySpan(start) : { start, end: end === toBase64(zero) ? null : fromBase64(end) };
  });
}

/** rangeOf returns a span as the fields of a request of etcd's API. */
export function rangeOf({ start, end }) {
  return { key: toBase64(start), range_end: toBase64(end ?? zero) };
}

/**
 * childOf returns the prefix one level below parent that has a key, or null if the key lies directly in parent. As for `kiloraft
 * usage`, a name is not empty: "/a/" is a child of "".
 */
export function childOf(parent, key, separator) {
  const at = key.indexOf(separator, parent.length + 1);
  return at < 0 ? null : key.subarray(0, at + 1);
}

/** ancestorsOf returns the prefixes that lead to a key or a prefix, from the empty one on, and without itself. */
export function ancestorsOf(key, separator) {
  const ancestors = [];
  for (let prefix = key.subarray(0, 0); prefix && prefix.length < key.length; prefix = childOf(prefix, key, separator)) ancestors.push(prefix);
  return ancestors;
}
