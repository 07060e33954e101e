package ratelimit

import (
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
)

// TokenBytes of keys and values cost one token, like an operation.
const TokenBytes = 16 << 10

// cost is what a request or a response asks of one bucket.
type cost struct {
	operations [auth.BranchCount]uint32
	touched    bool
	bytes      uint64
}

// tokens counts only the longest list of a transaction. So a compare-and-swap costs what a put does.
func (c *cost) tokens() uint64 {
	return uint64(slices.Max(c.operations[:])) + c.bytes/TokenBytes
}

// bucketID names a bucket of a table.
type bucketID struct {
	meter int
	lane  lane
}

// tally has the costs of one request, or of one response.
type tally struct {
	costs   [][laneCount]cost // by the index of the meter
	touched []bucketID        // the costs in use
}

// Charge adds up the cost of one request until Admit, and then that of each of its responses until Settle. It may be copied only
// between these, and keeps no slice of its caller.
type Charge struct {
	// Operator: the caller is an admin or root, and no tenant. No prefix charges it for a range that reaches beyond that prefix.
	Operator bool

	branch  auth.Branch // of the last operation
	hasWide bool        // a range of the request reaches beyond a prefix that it overlaps
	limiter *Limiter
	table   *table
	user    int    // the index of the caller's meter, or none
	tally   *tally // nil until a bucket is touched
	inside  []int  // if hasWide: the meters whose first bucket has admitted the request, in order
}

// Add adds an operation. For one that names no key only the user pays.
func (c *Charge) Add(o auth.Operation) {
	c.branch = o.Branch
	switch {
	case o.Access == 0:
		c.add(c.user, inside, 1, 0)
	case !o.IsRange:
		c.addKey(o.Key, 1, len(o.Key)+o.ValueBytes)
	default:
		c.Page(o.Key, o.End, o.Key, o.End)
		if o.ValueBytes > 0 {
			c.addKey(o.Key, 0, o.ValueBytes)
		}
	}
}

// Page adds a page [start, end) of a range that may reach from widestStart to widestEnd. It is wide for a prefix if that
// range is. A nil end is unbounded.
func (c *Charge) Page(start, end, widestStart, widestEnd []byte) {
	t := c.table
	c.add(c.user, inside, 1, 0)
	above := t.search(start)
	for i := t.climb(above-1, start); i != none; i = t.parents[i] {
		if string(widestStart) >= t.prefixes[i] && t.endsWithin(i, widestEnd) {
			c.add(i, inside, 1, 0)
		} else {
			c.addWide(i, 1, 0)
		}
	}
	for i := above; i < len(t.prefixes) && (end == nil || t.prefixes[i] < string(end)); i++ {
		c.addWide(i, 1, 0)
	}
}

// Returned adds bytes of one key in the response. Each prefix that has the key charges them to a bucket that the request has needed, so
// their debt holds up the next request of that kind.
func (c *Charge) Returned(key []byte, bytes int) {
	t := c.table
	c.add(c.user, inside, 0, bytes)
	for i := t.climb(t.search(key)-1, key); i != none; i = t.parents[i] {
		if _, paid := slices.BinarySearch(c.inside, i); paid || !c.hasWide {
			c.add(i, inside, 0, bytes)
		} else {
			c.addWide(i, 0, bytes)
		}
	}
}

// addKey adds to the user, and to every prefix that has a key.
func (c *Charge) addKey(key []byte, operations uint32, bytes int) {
	t := c.table
	c.add(c.user, inside, operations, bytes)
	for i := t.climb(t.search(key)-1, key); i != none; i = t.parents[i] {
		c.add(i, inside, operations, bytes)
	}
}

func (c *Charge) addWide(i int, operations uint32, bytes int) {
	if c.hasWide = true; !c.Operator {
		c.add(i, wide, operations, bytes)
	}
}

func (c *Charge) add(i int, l lane, operations uint32, bytes int) {
	if i == none {
		return
	}
	if c.tally == nil {
		c.tally = c.table.tallies.Get().(*tally)
	}
	cost := &c.tally.costs[i][l]
	if !cost.touched {
		cost.touched, c.tally.touched = true, append(c.tally.touched, bucketID{i, l})
	}
	cost.operations[c.branch] += operations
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
	empty, wait := c.emptiestLocked(now)
	if empty == nil {
		c.takeLocked(now)
		l.mu.Unlock()
		c.rememberInside()
		return nil
	}
	refusal, logDue := refuseLocked(empty, wait, now)
	l.mu.Unlock()
	if logDue {
		l.log.Warn("rate limit exceeded; rejecting requests", "limit", empty.target.String(), "per_second", refusal.Rate)
	}
	return refusal
}

// rememberInside keeps what Returned needs of the tally, which is too large to keep for every request in flight.
func (c *Charge) rememberInside() {
	if !c.hasWide {
		return
	}
	for _, id := range c.tally.touched {
		if id.lane == inside && id.meter != c.user {
			c.inside = append(c.inside, id.meter)
		}
	}
	slices.Sort(c.inside)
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

// emptiestLocked returns the limit whose bucket is longest without a token, or nil if all have one.
func (c *Charge) emptiestLocked(now time.Duration) (emptiest *meter, longest time.Duration) {
	for _, id := range c.tally.touched {
		m := c.table.meters[id.meter]
		if wait := m.wait(id.lane, now); wait > longest {
			emptiest, longest = m, wait
		}
	}
	return emptiest, longest
}

func (c *Charge) takeLocked(now time.Duration) {
	for _, id := range c.tally.touched {
		c.table.meters[id.meter].take(id.lane, c.tally.costs[id.meter][id.lane].tokens(), now)
	}
}

func (c *Charge) end() {
	for _, id := range c.tally.touched {
		c.tally.costs[id.meter][id.lane] = cost{}
	}
	c.tally.touched = c.tally.touched[:0]
	c.table.tallies.Put(c.tally)
	c.tally = nil
}
