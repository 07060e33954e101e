// Shows the server's advice, which has commands in backquotes: "start it again, or run `kiloraft node decommission 3`".
//
// Advice names keys only as the arguments of commands, and placement only in double quotes. Other messages have keys as they are, and
// a key may look like a command. So these do not come here: they stay plain text, with their backquotes.

import { command } from './command.js';
import { h } from './dom.js';
import { sentence } from './format.js';

// A command has plain words and words in single quotes, which may contain backquotes. Other text is never offered for copying: a
// message may quote a key, and a shell would run what follows a semicolon in it.
const commandPattern = /`(kiloraft (?:[\w@%+=:,./ -]|\\'|'[^']*')*…?)`/g;

// The operator has to complete a command that ends with an ellipsis, or has a placeholder, or the label of a hidden key.
const incompletePattern = /…$|\(hidden[-)]|( --to NODE| VALUE)$| --store STORE\//;

/** commandsIn returns the different commands of a message that can be run as they are. */
export function commandsIn(message) {
  return [...new Set(Array.from(message.matchAll(commandPattern), (match) => match[1]))].filter((line) => !incompletePattern.test(line));
}

/** prose returns a message as a sentence, with its commands set as code. */
export function prose(message) {
  return withCode(sentence(message));
}

/** placementText returns a text of placement with its commands set as code. Only what follows the last double quote is surely no key. */
export function placementText(text) {
  const keysEnd = text.lastIndexOf('"') + 1;
  return [text.slice(0, keysEnd), withCode(text.slice(keysEnd))];
}

function withCode(text) {
  return text.split(commandPattern).map((part, i) => (i % 2 === 1 ? h('code', part) : part));
}

/** advice returns what the operator can do, and a line to copy for each command in it. */
export function advice(message) {
  const commands = commandsIn(message);
  const isOnlyCommand = message.replace(/^run /, '') === `\`${commands[0]}\``;
  return [!isOnlyCommand && h('p', prose(message)), commands.map((line) => command(line))];
}
