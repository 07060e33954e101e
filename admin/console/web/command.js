// The console changes nothing. Where an action would help, it shows the command to copy.

import { formatKey } from './bytes.js';
import { announce, h } from './dom.js';

/** quote returns a word as a POSIX shell reads it. A Uint8Array is a key, and is first written as the command line reads keys. */
export function quote(word) {
  const text = word instanceof Uint8Array ? formatKey(word) : String(word);
  return /^[\w@%+:,./-][\w@%+=:,./-]*$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** commandLine returns `kiloraft` and the words, quoted. A key that begins with a dash gets \x2d, or it would be taken for a flag. */
export function commandLine(...words) {
  const argument = (word) => (word instanceof Uint8Array ? formatKey(word).replace(/^-/, '\\x2d') : word);
  return ['kiloraft', ...words.map((word) => quote(argument(word)))].join(' ');
}

/** command returns a line with a button that copies it: command(commandLine('kv', 'get', key), 'Read the value'). */
export function command(line, purpose) {
  const parts = line.split(/(?<= )(--[a-z-]{1,20})(?= |$)/).map((text, i) => (i % 2 === 1 ? h('span.nowrap', text) : text)); // a flag stays on one line
  return h('.command', purpose && h('.command-purpose', purpose), h('.command-line', h('code', parts), copyButton(line)));
}

/** copyButton returns a button that copies a text. */
export function copyButton(text, label = 'Copy') {
  const onclick = async ({ currentTarget: button }) => {
    button.textContent = (await copy(text)) ? 'Copied' : 'Not copied';
    announce(button.textContent);
    setTimeout(() => (button.textContent = label), 1500);
  };
  return h('button.copy', { type: 'button', 'aria-label': `${label}: ${text.slice(0, 200)}`, onclick }, label);
}

async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    // A page in plaintext has navigator.clipboard only on localhost.
    document.addEventListener('copy', (event) => {
      event.clipboardData.setData('text/plain', text);
      event.preventDefault();
    }, { once: true, signal: AbortSignal.timeout(0) });
    return document.execCommand('copy');
  }
}
