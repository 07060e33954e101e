// Nodes remember only the beginning of a long key. A hot key of that length is shown as cut, and leads to the keys that begin like it.

import { formatKey } from './bytes.js';
import { h } from './dom.js';
import { href } from './router.js';
import { keyText } from './widgets.js';

/** sampledBytes is how much of a user key the samples keep: those of packages traffic and splitkey. */
export const sampledBytes = Object.freeze({ heatMap: 127, shard: 511 });

/** hotKeyAddress returns the address of a key from a sample that keeps so many bytes. */
export function hotKeyAddress(key, bytesMax) {
  return href('keys', { [key.length < bytesMax ? 'key' : 'prefix']: formatKey(key) });
}

/** hotKeyText is keyText for such a key. */
export function hotKeyText(key, bytesMax) {
  return [keyText(key, 120), key.length >= bytesMax && h('span.muted', ` (its first ${bytesMax} bytes)`)];
}

/** hotKeyLink returns the text as a link to the address. */
export function hotKeyLink(key, bytesMax) {
  const [text, note] = hotKeyText(key, bytesMax);
  return [h('a', { href: hotKeyAddress(key, bytesMax) }, text), note];
}
