package bulkload

import "sync"

// amount is a number of keys, and the bytes of them and their values.
type amount struct{ keys, bytes int64 }

func (a *amount) add(b amount) { a.keys, a.bytes = a.keys+b.keys, a.bytes+b.bytes }

// mark is where a load resumes: all keys below next are acknowledged.
type mark struct {
	next   []byte
	amount // of these keys
}

// chunk is the rows of one request.
type chunk struct {
	amount
	next         []byte // no key lies between the last row and this one; empty: none follows
	endsSpan     bool
	acknowledged bool
}

// ledger derives the mark from acknowledgements, which arrive in any order. It is safe for concurrent use.
type ledger struct {
	mu      sync.Mutex
	mark    mark
	written amount     // below the mark and above it
	span    int        // that the mark is in
	chunks  [][]*chunk // by span, in order: those above the mark
}

func newLedger(begin mark, spans int) *ledger {
	return &ledger{mark: begin, written: begin.amount, chunks: make([][]*chunk, spans)}
}

// add notes the next chunk of a span. Each span has a last one, which may be empty.
func (l *ledger) add(span int, c *chunk) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.chunks[span] = append(l.chunks[span], c)
}

// acknowledge notes that a chunk is written, and calls report with all that is. Reports are in order.
func (l *ledger) acknowledge(c *chunk, report func(written amount)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.acknowledged = true
	l.written.add(c.amount)
	for l.span < len(l.chunks) && len(l.chunks[l.span]) > 0 {
		first := l.chunks[l.span][0]
		if !first.acknowledged || len(first.next) == 0 { // no key stands for the end of all keys
			break
		}
		l.mark.next = first.next
		l.mark.add(first.amount)
		l.chunks[l.span] = l.chunks[l.span][1:]
		if first.endsSpan {
			l.chunks[l.span] = nil
			l.span++
		}
	}
	report(l.written)
}

func (l *ledger) state() (m mark, written amount) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mark, l.written
}
