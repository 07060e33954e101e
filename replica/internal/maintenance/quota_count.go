package maintenance

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/quota"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// quotaCounter counts the pieces of the shards that this node leads; package quota explains the terms. Only a poll makes it work, and
// each poll replaces the pieces that wait. So it has no timer while the cluster is idle.
//
// A piece is read in parts, at the pace of measureTime. All parts come from one view. With a view for each, the count
// of a queue would meet every entry twice: once at the head, and again at the tail.
//
// A large shard takes seconds, for which a small prefix would overshoot its quota. So shards of different sizes wait in different
// lanes. Each lane runs one count, and the lanes take turns part by part.
type quotaCounter struct {
	m           *Manager
	keysCounted atomic.Uint64

	mu      sync.Mutex // also guards Tracker.pieces and what they point to
	polls   uint64
	lanes   [len(laneParts) + 1]countLane
	last    int         // the lane of the last part
	working bool        // a step is queued or running, or waits for the pace
	reading *pieceCount // the running step uses it without the lock
	closed  bool
}

// laneParts has the parts that a shard of each lane may have. The last lane has no bound.
var laneParts = [...]uint64{4, 64}

const (
	// Counts on which no verdict depends get 1/lazySlowdown of the pace in each lane. A lane saves that up for lazyBurst.
	lazySlowdown = 20
	lazyBurst    = 10 * time.Second
	// partKeysMin is the cost of the smallest part. It stands for opening a view.
	partKeysMin = 64
)

type countLane struct {
	waiting   []waitingPiece // the oldest count first
	running   *pieceCount
	lazyDueAt time.Duration // no lazy count begins before
}

type waitingPiece struct {
	*piece
	lazy bool
}

// piece is what one epoch of a shard has of one segment.
type piece struct {
	t        *Tracker
	span     shard.Span
	version  uint64
	lastPoll uint64
	counting bool
	last     *countResult // nil before the first count has ended
}

type countResult struct {
	use     quota.Use
	written quota.Use // the shard's counters before the view was opened
	began   time.Duration
}

// pieceCount is a count that is under way.
type pieceCount struct {
	waitingPiece
	view   view   // nil before the first part
	next   []byte // where the next part starts; nil after the last one
	result countResult
}

// errPieceChanged ends a count whose view may not belong to the piece. The next poll begins another one.
var errPieceChanged = errors.New("the replica is being changed")

// Tally returns the tallies of the shards that this node leads, and begins the counts that are due. segments are disjoint and in order;
// it keeps their keys. It neither reads the disk nor wakes a group.
func (m *Manager) Tally(segments []quota.Segment) (tallies []quota.Tally) {
	c := &m.quotas
	c.mu.Lock()
	defer c.mu.Unlock()
	c.polls++
	for i := range c.lanes {
		c.lanes[i].waiting = nil
	}
	for _, t := range m.cfg.Store.Trackers() {
		tallies = c.appendTallies(tallies, t, segments)
	}
	for i := range c.lanes {
		lane := &c.lanes[i]
		slices.SortStableFunc(lane.waiting, func(a, b waitingPiece) int { return cmp.Compare(a.countedAt(), b.countedAt()) })
		if len(lane.waiting) > 0 && !c.working && !c.closed {
			c.working = true
			c.submit()
		}
	}
	return tallies
}

// QuotaKeysCounted returns the number of keys that were read for quotas since the start.
func (m *Manager) QuotaKeysCounted() uint64 { return m.quotas.keysCounted.Load() }

func (c *quotaCounter) appendTallies(tallies []quota.Tally, t *Tracker, segments []quota.Segment) []quota.Tally {
	status := t.replica.Status()
	if !status.Leading {
		return tallies // its counts hold if it leads again: the counters are replicated
	}
	state, initialized := t.replica.State()
	if !initialized {
		return tallies
	}
	d, before, now := &state.Descriptor, t.pieces, c.m.cfg.Env.Now()
	t.pieces = nil
	for _, segment := range quota.Overlapping(segments, d.Span) {
		span := shard.Span{Start: shard.MaxKey(segment.Span.Start, d.Span.Start), End: shard.MinKey(segment.Span.End, d.Span.End)}
		p := findPiece(before, span, d.Epoch.Version)
		if p == nil {
			p = &piece{t: t, span: span, version: d.Epoch.Version}
		}
		p.lastPoll, t.pieces = c.polls, append(t.pieces, p)
		tally := quota.Tally{Span: span, Version: p.version, Term: status.Term}
		if last := p.last; last != nil {
			tally.Counted, tally.Count, tally.Age = true, last.use, now-last.began
			tally.Written = quota.Use{Keys: state.Versions - last.written.Keys, Bytes: state.Bytes - last.written.Bytes}
		}
		if !p.counting && (!tally.Counted || tally.Changed()) {
			lane := &c.lanes[t.lane()]
			lane.waiting = append(lane.waiting, waitingPiece{p, tally.Counted && !segment.Urgent})
		}
		tallies = append(tallies, tally)
	}
	return tallies
}

// findPiece returns nil if sorted lacks the piece. A merge adds to the shard's counters, so no count outlives its epoch.
func findPiece(sorted []*piece, span shard.Span, version uint64) *piece {
	i, found := slices.BinarySearchFunc(sorted, span.Start, func(p *piece, start []byte) int { return bytes.Compare(p.span.Start, start) })
	if !found || sorted[i].version != version || !sorted[i].span.Equal(span) {
		return nil
	}
	return sorted[i]
}

// countedAt returns when the last count began, or a time before all others.
func (p *piece) countedAt() time.Duration {
	if p.last == nil {
		return -1 << 63
	}
	return p.last.began
}

// lane returns the lane of the replica's counts. The estimate takes overwrites for new keys, so a count of the whole shard is better.
func (t *Tracker) lane() int {
	keys, size := t.Estimate()
	if len(t.pieces) == 1 && t.pieces[0].last != nil && t.pieces[0].span.Equal(t.replica.Status().Descriptor.Span) {
		keys, size = t.pieces[0].last.use.Keys, t.pieces[0].last.use.Bytes
	}
	lane, _ := slices.BinarySearch(laneParts[:], max(keys/measurePartKeys, size/measurePartBytes))
	return lane
}

func (c *quotaCounter) submit() { c.m.cfg.DiskPool.Submit(c.step) }

// step reads one part. It runs on the pool, one at a time.
func (c *quotaCounter) step() {
	began := c.m.cfg.Env.Now()
	run := c.beginPart(began)
	if run == nil {
		return
	}
	part, err := run.readPart()
	c.keysCounted.Add(uint64(part.Visited))
	cost := measureTime(max(part.Visited, partKeysMin), part.Bytes)
	if c.endPart(run, cost, err) {
		c.m.cfg.Env.AfterFunc(cost-(c.m.cfg.Env.Now()-began), c.m.cfg.Queue, c.submit)
	}
	if err != nil && !errors.Is(err, errPieceChanged) && !errors.Is(err, storage.ErrReplaced) {
		c.m.cfg.Logger.Error("failed to count a shard's keys for a quota", "shard", uint64(run.t.shardID), "error", err)
	}
}

// beginPart returns the count of the next lane that has one, or nil.
func (c *quotaCounter) beginPart(now time.Duration) *pieceCount {
	c.mu.Lock()
	defer c.mu.Unlock()
	for range c.lanes {
		c.last = (c.last + 1) % len(c.lanes)
		if lane := &c.lanes[c.last]; !c.closed && lane.start(now) {
			c.reading = lane.running
			return lane.running
		}
	}
	c.working = false
	return nil
}

// start reports whether the lane has a count to work on.
func (l *countLane) start(now time.Duration) bool {
	for l.running == nil && len(l.waiting) > 0 {
		w := l.waiting[0]
		if l.waiting = l.waiting[1:]; !w.lazy || now >= l.lazyDueAt {
			w.counting, l.running = true, &pieceCount{waitingPiece: w, next: w.span.Start}
		}
	}
	return l.running != nil
}

func (run *pieceCount) readPart() (part storage.Sizes, err error) {
	if run.view == nil {
		if err := run.open(); err != nil {
			return part, err
		}
	}
	options := storage.SizesOptions{Span: shard.Span{Start: run.next, End: run.span.End}, KeysMax: measurePartKeys, BytesMax: measurePartBytes}
	part, err = run.view.Sizes(options, func(_ []byte, bytes int) {
		run.result.use.Keys++
		run.result.use.Bytes += uint64(bytes - 1) // without the byte of the keyspace
	})
	run.next = part.Resume
	return part, err
}

// open reads the shard's counters before it opens the view. So a write that the view lacks is among those written since.
func (run *pieceCount) open() error {
	t := run.t
	status := t.replica.Status()
	state, _ := t.replica.State()
	run.result = countResult{written: quota.Use{Keys: state.Versions, Bytes: state.Bytes}, began: t.m.cfg.Env.Now()}
	run.view = t.m.openView()
	if !status.Stable || state.Descriptor.Epoch.Version != run.version || t.changed(status.Sequence) {
		return errPieceChanged
	}
	return nil
}

// endPart keeps the result after the last part, and abandons a count that the last poll did not ask for. It reports whether the counter goes on.
func (c *quotaCounter) endPart(run *pieceCount, cost time.Duration, err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reading = nil
	lane := &c.lanes[c.last]
	if run.lazy {
		lane.lazyDueAt = max(lane.lazyDueAt, c.m.cfg.Env.Now()-lazyBurst) + lazySlowdown*cost
	}
	if err == nil && run.next == nil {
		run.last = new(run.result)
	}
	if err != nil || run.next == nil || run.lastPoll != c.polls || c.closed {
		lane.end()
	}
	return !c.closed
}

func (l *countLane) end() {
	if v := l.running.view; v != nil {
		_ = v.Close() // it repeats the error of the last read
	}
	l.running.counting, l.running = false, nil
}

// close ends all counts. A step that is running ends its own.
func (c *quotaCounter) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for i := range c.lanes {
		if lane := &c.lanes[i]; lane.running != nil && lane.running != c.reading {
			lane.end()
		}
	}
}
