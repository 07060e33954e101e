// Shows the objects that Kubernetes stores as protobuf, one field a line, so that two versions can be compared.
//
// The page has no schemas. It names the fields that all objects share, and gives the others their numbers, like `protoc --decode_raw`.
// It has to guess whether such a field is text or a message.

import { hasPrefix } from './bytes.js';

const magic = new TextEncoder().encode('k8s\0');
const depthMax = 16;
const linesMax = 5000;

// A schema has a name or [name, schema] for each number. These are runtime.Unknown and ObjectMeta of k8s.io/apimachinery.
const entry = { 1: 'key', 2: 'value' };
const time = { 1: 'seconds', 2: 'nanos' };
const metadata = {
  1: 'name', 2: 'generateName', 3: 'namespace', 4: 'selfLink', 5: 'uid', 6: 'resourceVersion', 7: 'generation', 8: ['creationTimestamp', time],
  9: ['deletionTimestamp', time], 10: 'deletionGracePeriodSeconds', 11: ['labels', entry], 12: ['annotations', entry],
  13: ['ownerReferences', {}], 14: 'finalizers', 17: ['managedFields', {}],
};
const envelope = { 1: ['typeMeta', { 1: 'apiVersion', 2: 'kind' }], 2: ['raw', { 1: ['metadata', metadata] }], 3: 'contentEncoding', 4: 'contentType' };

export function isKubernetes(value) {
  return hasPrefix(value, magic) && fieldsOf(value.subarray(magic.length))?.length > 0;
}

/** kubernetesType returns the bytes of "v1" and "Pod" from the beginning of a value, or undefined if that is no object's. */
export function kubernetesType(beginning) {
  if (!hasPrefix(beginning, magic) || beginning[magic.length] !== 0x0a) return undefined;
  const start = magic.length + 2; // after the tag and the length of typeMeta, which is short
  const names = fieldsOf(beginning.subarray(start, start + beginning[start - 1]))?.map(([, name]) => name);
  return names?.length === 2 && names.every((name) => name instanceof Uint8Array) ? names : undefined;
}

/** kubernetesText returns the lines of an object, without its empty strings. textOf(bytes) writes a string in one line. */
export function kubernetesText(value, textOf) {
  const lines = [];
  function write(fields, schema, depth) {
    const indent = '  '.repeat(depth);
    for (const [number, content] of fields) {
      if (lines.length > linesMax) return;
      if (content.length === 0) continue;
      const [name, inner] = [schema[number] ?? number].flat();
      const nested = content instanceof Uint8Array && depth < depthMax && (inner || (name === number && !looksLikeText(content))) && fieldsOf(content);
      if (!nested) {
        lines.push(`${indent}${name}: ${content instanceof Uint8Array ? `"${textOf(content)}"` : content}`);
        continue;
      }
      lines.push(`${indent}${name} {`);
      write(nested, inner ?? {}, depth + 1);
      lines.push(`${indent}}`);
    }
  }
  write(fieldsOf(value.subarray(magic.length)), envelope, 0);
  return (lines.length > linesMax ? [...lines.slice(0, linesMax), '…'] : lines).join('\n');
}

// Most messages begin with their first field, whose tag is a newline.
function looksLikeText(bytes) {
  return bytes[0] >= 0x20 && bytes.every((byte) => byte >= 0x20 || byte === 0x0a || byte === 0x09);
}

// fieldsOf returns [number, bytes or BigInt] for each field, or null if the bytes are no message. Kubernetes has no other wire types.
function fieldsOf(bytes) {
  let offset = 0;
  function varint() {
    for (let n = 0n, shift = 0n; offset < bytes.length && shift < 64n; shift += 7n) {
      n |= BigInt(bytes[offset] & 0x7f) << shift;
      if (bytes[offset++] < 0x80) return n;
    }
    return null;
  }
  const fields = [];
  while (offset < bytes.length) {
    const [tag, n] = [varint(), varint()];
    if (tag === null || n === null || tag < 8n) return null;
    if ((tag & 7n) === 0n) fields.push([Number(tag >> 3n), BigInt.asIntN(64, n)]);
    else if ((tag & 7n) === 2n && n <= bytes.length - offset) fields.push([Number(tag >> 3n), bytes.subarray(offset, (offset += Number(n)))]);
    else return null;
  }
  return fields;
}
