// The spans of keys whose shards have no leader. A read of a range waits for every shard in it, so the tree and the search read around them.
// The node is asked only after a read has been slow, and then until no span is left.

import { call, isOutage } from './api.js';
import { equalBytes } from './bytes.js';
import { h } from './dom.js';
import { plural } from './format.js';
import { clip, prefixSpan, spansOf, without } from './keys-spans.js';
import { poll } from './poll.js';
import { keyText, notice } from './widgets.js';

const slowMilliseconds = 1500;
const namedMax = 3;

export class Outages {
  #spans = [];
  #polling; // an AbortController
  #onchange;
  #signal;

  /** It calls onchange whenever the spans change, until the signal ends. */
  constructor(onchange, signal) {
    [this.#onchange, this.#signal] = [onchange, signal];
  }

  /** within returns the unavailable parts of a span. */
  within(span) {
    return clip(this.#spans, span);
  }

  /** around returns the available parts of ordered spans. */
  around(spans) {
    return without(spans, this.#spans);
  }

  /** during returns the result of a read. If that is slow or fails, it looks for outages. */
  async during(read) {
    const slow = setTimeout(() => this.#look(), slowMilliseconds);
    try {
      return await read;
    } catch (error) {
      if (isOutage(error)) this.#look();
      throw error;
    } finally {
      clearTimeout(slow);
    }
  }

  #look() {
    if (this.#polling) return;
    this.#polling = new AbortController();
    let last = '[]';
    poll({
      signal: AbortSignal.any([this.#signal, this.#polling.signal]),
      every: 3000,
      load: (signal) => call('Outages', {}, { signal }),
      render: (ranges) => {
        this.#spans = spansOf(ranges);
        if (ranges.length === 0) {
          this.#polling.abort();
          this.#polling = null;
        }
        if (JSON.stringify(ranges) === last) return;
        last = JSON.stringify(ranges);
        this.#onchange();
      },
    });
  }

  /** notice returns a message about the unavailable keys of a prefix, if it has any. */
  notice(prefix) {
    const spans = this.within(prefixSpan(prefix));
    const first = prefixSpan(new Uint8Array()).start;
    const describe = ({ start, end }) => ['from ', equalBytes(start, first) ? 'the first key' : keyText(start), ' up to ', end ? keyText(end) : 'the end'];
    return spans.length > 0 && notice('warning', 'These keys are unavailable, because their shards have no leader. The list includes them again when quorum is restored.',
      h('ul.lines', spans.slice(0, namedMax).map((span) => h('li', describe(span))),
        spans.length > namedMax && h('li', `and ${plural(spans.length - namedMax, 'more range')}`)));
  }
}
