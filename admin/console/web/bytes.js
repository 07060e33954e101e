// Keys and values are Uint8Arrays. JSON has them in base64; people read and type them as the command line does.

const encoder = new TextEncoder();

/** fromBase64 decodes a field of bytes. One that is left out is empty. */
export function fromBase64(text = '') {
  const binary = atob(text);
  const bytes = new Uint8Array(binary.length);
  for (let i = 0; i < bytes.length; i++) bytes[i] = binary.charCodeAt(i);
  return bytes;
}

export function toBase64(bytes) {
  let binary = '';
  for (let i = 0; i < bytes.length; i += 8192) binary += String.fromCharCode(...bytes.subarray(i, i + 8192));
  return btoa(binary);
}

export function toHex(bytes) {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
}

/** compareBytes orders keys: it is negative if a comes first. */
export function compareBytes(a, b) {
  for (let i = 0; i < a.length && i < b.length; i++) {
    if (a[i] !== b[i]) return a[i] - b[i];
  }
  return a.length - b.length;
}

export function equalBytes(a, b) {
  return a.length === b.length && compareBytes(a, b) === 0;
}

export function hasPrefix(key, prefix) {
  return equalBytes(key.subarray(0, prefix.length), prefix);
}

/** isVisible reports whether a reader can see a character, and copy it. It agrees with isVisible of package shard. */
export function isVisible(character) {
  return /^[\p{L}\p{M}\p{N}\p{P}\p{S} ]$/u.test(character) && !/[\p{Default_Ignorable_Code_Point}\u2800]/u.test(character);
}

/** decodeCharacter returns the character of UTF-8 at an offset and its bytes, or ['', 1] if there is none. */
export function decodeCharacter(bytes, offset) {
  const first = bytes[offset];
  if (first < 0x80) return [String.fromCharCode(first), 1];
  const length = first < 0xc2 || first > 0xf4 ? 0 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
  if (length === 0 || offset + length > bytes.length) return ['', 1];
  let point = first & (0x7f >> length);
  for (let i = 1; i < length; i++) {
    if ((bytes[offset + i] & 0xc0) !== 0x80) return ['', 1];
    point = (point << 6) | (bytes[offset + i] & 0x3f);
  }
  const valid = point >= [0x80, 0x800, 0x10000][length - 2] && point <= 0x10ffff && (point < 0xd800 || point > 0xdfff);
  return valid ? [String.fromCodePoint(point), length] : ['', 1];
}

/**
 * formatKey is shard.FormatUserKey: visible UTF-8 as it is, a backslash as \\, every other byte as \xNN. After about charactersMax
 * characters the text ends with "…".
 */
export function formatKey(bytes, charactersMax = Infinity) {
  let text = '';
  for (let offset = 0, characters = 0; offset < bytes.length; ) {
    if (characters >= charactersMax) return `${text}…`;
    const [character, length] = decodeCharacter(bytes, offset);
    if (isVisible(character)) {
      text += character === '\\' ? '\\\\' : character;
      characters += character === '\\' ? 2 : 1;
    } else {
      text += toHex(bytes.subarray(offset, offset + length)).replace(/../g, '\\x$&');
      characters += 4 * length;
    }
    offset += length;
  }
  return text;
}

/** showKey is formatKey for a key that stands alone. Nobody would see a space at one of its ends, so that is written \x20. */
export function showKey(bytes, charactersMax) {
  return formatKey(bytes, charactersMax).replace(/^ | $/g, '\\x20');
}

/** formatName is formatKey for a string that a user has chosen, like the name of a user. */
export function formatName(name, charactersMax) {
  return formatKey(encoder.encode(name), charactersMax);
}

/** parseKey is shard.ParseUserKey. It throws an Error whose message is for the user. */
export function parseKey(text) {
  const bytes = [];
  for (const [token, hex] of text.matchAll(/\\x([0-9a-fA-F]{2})|\\\\?|[^\\]+/g)) {
    if (token === '\\') throw new Error('A backslash is written \\\\, and an arbitrary byte is written \\xNN.');
    if (hex) bytes.push(parseInt(hex, 16));
    else if (token === '\\\\') bytes.push(0x5c);
    else for (const byte of encoder.encode(token)) bytes.push(byte);
  }
  return Uint8Array.from(bytes);
}
