// Formats numbers and times as the command line does. JSON has 64-bit integers as strings and leaves zeros out, so every function
// takes a number, a string, a BigInt or undefined.

/** number returns a quantity. It is not exact above 2^53: keep revisions and IDs as strings or BigInts. */
export function number(n) {
  return Number(n ?? 0);
}

/** count returns "1,234,567", exactly also for 64 bits. */
export function count(n) {
  return (typeof n === 'string' ? BigInt(n) : typeof n === 'bigint' ? n : Math.round(n ?? 0)).toLocaleString('en-US');
}

/** plural returns "1 key" or "2,000 keys". */
export function plural(n, noun, nouns = `${noun}s`) {
  return `${count(n)} ${count(n) === '1' ? noun : nouns}`;
}

/** compact returns at most three significant digits: "0.25", "41.2k", "2.6M". */
export function compact(n) {
  n = number(n);
  if (n > 0 && n < 0.01) return '<0.01';
  let unit = 0;
  for (; n >= 999.5 && unit < 4; unit++) n /= 1000;
  return Number(n < 1 ? n.toFixed(2) : n.toPrecision(3)) + ['', 'k', 'M', 'G', 'T'][unit];
}

/** rate returns "41.2k/s". */
export function rate(perSecond) {
  return `${compact(perSecond)}/s`;
}

/** size returns "1.5 GiB". */
export function size(bytes) {
  let n = number(bytes);
  if (n < 1024) return `${Math.round(n)} B`;
  let unit = 0;
  for (n /= 1024; n >= 1023.95 && unit < 5; unit++) n /= 1024;
  return `${n.toFixed(n >= 99.95 ? 0 : 1)} ${'KMGTPE'[unit]}iB`;
}

/** percent returns "83 %" for 0.83. Only 1 and more is "100 %". */
export function percent(fraction) {
  if (fraction > 0 && fraction < 0.01) return '<1 %';
  return `${count(Math.floor(fraction * 100 + 1e-9))} %`;
}

/** latency returns "410 µs", "4.1 ms" or "1.2 s". */
export function latency(seconds) {
  const s = number(seconds);
  if (s === 0) return '0';
  if (s < 0.0009995) return `${compact(s * 1e6)} µs`;
  return s < 0.9995 ? `${compact(s * 1e3)} ms` : `${compact(s)} s`;
}

/** elapsed returns a duration in its two largest units: "3d 4h". */
export function elapsed(seconds) {
  const s = Math.max(0, Math.round(number(seconds)));
  const [days, hours, minutes] = [Math.floor(s / 86400), Math.floor(s / 3600) % 24, Math.floor(s / 60) % 60];
  if (days > 0) return `${days}d ${hours}h`;
  if (hours > 0) return `${hours}h ${minutes}m`;
  return minutes > 0 ? `${minutes}m ${s % 60}s` : `${s}s`;
}

const two = (n) => String(n).padStart(2, '0');

/** clock returns "14:03:07" in the browser's time zone, for milliseconds since 1970. */
export function clock(milliseconds, { seconds = true } = {}) {
  const t = new Date(milliseconds);
  return `${two(t.getHours())}:${two(t.getMinutes())}${seconds ? `:${two(t.getSeconds())}` : ''}`;
}

/** dateTime returns "2026-12-27 14:03:07" in the browser's time zone. */
export function dateTime(milliseconds) {
  const t = new Date(milliseconds);
  return `${t.getFullYear()}-${two(t.getMonth() + 1)}-${two(t.getDate())} ${clock(milliseconds)}`;
}

/** sentence ends a message of the server with a full stop, and begins it with a capital. */
export function sentence(text) {
  return text.replace(/^[a-z]/, (first) => first.toUpperCase()) + (/[.!?]$/.test(text) ? '' : '.');
}
