// Reads the sizes of prefixes. A usage is a PrefixUsage with `exact` for all its figures, and `keysExact`
// for its number of keys.

import { APIError, call } from './api.js';
import { fromBase64, toBase64 } from './bytes.js';
import { number } from './format.js';
import { covers, prefixSpan } from './keys-spans.js';

const smallKeys = 1000;

/** readUsage returns the usage of a prefix with its `top` largest children, or null if the user may not read the whole prefix. */
export async function readUsage(place, prefix, top, signal) {
  if (!covers(place.readable, prefixSpan(prefix))) return null;
  const request = { prefix: toBase64(prefix), separator: btoa(place.separatorText), top };
  const { usage = {}, exact } = await call('Usage', request, { signal });
  const children = (usage.children ?? []).map((child) => ({ ...child, exact, keysExact: exact }));
  return { ...usage, children, exact, keysExact: true };
}

/** refine counts a small child by itself. An answer is an estimate as a whole, and that of a few keys may be far off. */
export async function refine(place, child, signal) {
  if (child.exact || number(child.keys) > smallKeys) return child;
  try {
    return await readUsage(place, fromBase64(child.prefix), 1, signal);
  } catch (error) {
    if (error instanceof APIError) return child; // a rate may have refused it
    throw error;
  }
}

/** about returns the mark of an estimate. */
export function about(exact) {
  return exact ? '' : '~';
}
