package ratelimit

import "time"

// TokenBytes of keys and values cost one token, like an operation.
const TokenBytes = 16 << 10

// List is a list of a transaction. In each limit only the longest list counts. So a compare-and-swap costs what a put does.
type List uint8

// The lists. The operations of a request that is no transaction are in Then.
const (
	Then List = iota
	Else
	Compares
	listCount
)

// cost is what a request or a response asks of one bucket.
type cost struct {
	operations [listCount]uint32
	touched    bool
	bytes      uint64
}

func (c *cost) tokens() uint64 {
	return uint64(max(c.operations[Then], c.operations[Else], c.operations[Compares])) + c.bytes/TokenBytes
}

// tally has the costs of one Charge.
type tally struct {
	costs   []cost // by the index of the bucket
	touched []int  // the indexes in use
}

// Charge adds up the cost of one request, or of one response. Admit or Settle ends it. It must not be copied after its first use, and
// keeps no slice.
type Charge struct {
	// List is where further operations count.
	List List

	limiter *Limiter
	table   *table
	user    int    // the index of the caller's bucket, or none
	tally   *tally // nil until a bucket is touched
}

// Keyless adds an operation that names no key. Only the user pays for it.
func (c *Charge) Keyless() { c.add(c.user, 1, 0) }

// Key adds an operation on one key, with a value of valueBytes.
func (c *Charge) Key(key []byte, valueBytes int) { c.addKey(key, 1, len(key)+valueBytes) }

// Range adds an operation on the keys in [start, end). A nil end is unbounded.
func (c *Charge) Range(start, end []byte) {
	t := c.table
	for i := c.addKey(start, 1, 0); i < len(t.prefixes) && (end == nil || t.prefixes[i] < string(end)); i++ {
		c.add(i, 1, 0)
	}
}

// Bytes adds bytes of one key, and no operation. So the response to a range over several limits charges each for its own keys.
func (c *Charge) Bytes(key []byte, bytes int) { c.addKey(key, 0, bytes) }

// addKey adds to the user, and to every prefix that has a key. It returns the index of the first prefix above the key.
func (c *Charge) addKey(key []byte, operations uint32, bytes int) (above int) {
	t := c.table
	c.add(c.user, operations, bytes)
	above = t.search(key)
	for i := t.climb(above-1, key); i != none; i = t.parents[i] {
		c.add(i, operations, bytes)
	}
	return above
}

func (c *Charge) add(i int, operations uint32, bytes int) {
	if i == none {
		return
	}
	if c.tally == nil {
		c.tally = c.table.tallies.Get().(*tally)
	}
	cost := &c.tally.costs[i]
	if !cost.touched {
		cost.touched, c.tally.touched = true, append(c.tally.touched, i)
	}
	cost.operations[c.List] += operations
	cost.bytes += uint64(bytes)
}

// Limited reports whether a limit applies to what was added so far. If none does to a request, none does to its response.
func (c *Charge) Limited() bool { return c.tally != nil }

// Admit takes the cost of a request from its buckets. If one of them has no token, it takes nothing and returns a *Refusal.
func (c *Charge) Admit() error {
	if c.tally == nil {
		return nil
	}
	defer c.end()
	l := c.limiter
	l.mu.Lock()
	now := l.now()
	empty := c.emptiestLocked(now)
	if empty == nil {
		c.takeLocked(now)
		l.mu.Unlock()
		return nil
	}
	refusal, logDue := refuseLocked(empty, now)
	l.mu.Unlock()
	if logDue {
		l.log.Warn("requests are refused because they exceed a rate", "limit", empty.target.String(), "per_second", refusal.Rate)
	}
	return refusal
}

// Settle takes the cost of a response from its buckets, whatever they hold.
func (c *Charge) Settle() {
	if c.tally == nil {
		return
	}
	defer c.end()
	c.limiter.mu.Lock()
	defer c.limiter.mu.Unlock()
	c.takeLocked(c.limiter.now())
}

// emptiestLocked returns the bucket that is longest without a token, or nil if all have one.
func (c *Charge) emptiestLocked(now time.Duration) (emptiest *bucket) {
	var longest time.Duration
	for _, i := range c.tally.touched {
		b := c.table.buckets[i]
		b.fill(now)
		if wait := b.wait(); wait > longest {
			emptiest, longest = b, wait
		}
	}
	return emptiest
}

func (c *Charge) takeLocked(now time.Duration) {
	for _, i := range c.tally.touched {
		b := c.table.buckets[i]
		b.fill(now)
		b.take(c.tally.costs[i].tokens(), now)
	}
}

func (c *Charge) end() {
	for _, i := range c.tally.touched {
		c.tally.costs[i] = cost{}
	}
	c.tally.touched = c.tally.touched[:0]
	c.table.tallies.Put(c.tally)
	c.tally = nil
}
