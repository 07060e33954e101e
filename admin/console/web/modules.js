// Loads the modules that the first view does without. A browser never tries a failed import again, and a reload ends a login. So a
// module is imported only while the node serves it.

import { events } from './api.js';
import { loadStylesheet } from './dom.js';

const probeMilliseconds = 5000;
const retryMilliseconds = 1000;

const loaded = new Map();
let interrupted = false; // the node has gone in the middle of an import

/**
 * loadModule returns a module, with its style sheet applied. While the node is unreachable it calls onWait and waits, until the signal
 * ends. justAnswered saves asking a node that has answered a moment ago.
 */
export async function loadModule(url, { signal, onWait, justAnswered = false }) {
  while (!loaded.has(url)) {
    if (justAnswered || (await isServed(url))) {
      try {
        const module = await import(url);
        if (module.stylesheet) await loadStylesheet(module.stylesheet);
        loaded.set(url, module);
        break;
      } catch (error) {
        if (await isServed(url)) {
          if (interrupted && !signal.aborted) location.reload();
          throw error;
        }
        [interrupted, justAnswered] = [true, false];
      }
    }
    signal.throwIfAborted();
    events.dispatchEvent(new Event('trouble'));
    onWait();
    await new Promise((resolve) => setTimeout(resolve, retryMilliseconds));
  }
  return loaded.get(url);
}

// A proxy answers for an unreachable node with a status from 502 on.
function isServed(url) {
  return fetch(url, { method: 'HEAD', signal: AbortSignal.timeout(probeMilliseconds) }).then(({ status }) => status < 502, () => false);
}
