package backup

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/network/retry"
)

// stampsMax bounds the timestamps that wait for their events: a day's. Beyond that every other one is dropped.
const stampsMax = 86_400

// urgency says whether somebody waits for a timestamp to be durable.
type urgency bool

const (
	routine urgency = false
	urgent  urgency = true
)

// stamp is a timestamp on its way into a file.
type stamp struct {
	repository.Timestamp
	serial  uint64
	taken   time.Time // by the monotonic clock
	urgency urgency
}

// timestampQueue holds timestamps until the watch has closed their revisions. It is safe for concurrent use.
type timestampQueue struct {
	added chan struct{} // has an element after an add

	mu      sync.Mutex
	waiting []stamp // in order
	serial  uint64
	highest client.Revision // that the cluster is known to have reached
	last    stamp           // that was added
	rate    float64         // revisions per second between it and the one before
	watched client.Revision // up to which the watch has come
}

func (q *timestampQueue) add(t repository.Timestamp, u urgency) (serial uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) >= stampsMax {
		i := 0
		q.waiting = slices.DeleteFunc(q.waiting, func(s stamp) bool { i++; return i%2 == 0 && s.urgency == routine })
	}
	q.serial++
	s := stamp{Timestamp: t, serial: q.serial, taken: time.Now(), urgency: u}
	if q.serial > 1 {
		q.rate = float64(s.Revision-q.last.Revision) / s.taken.Sub(q.last.taken).Seconds()
	}
	q.waiting, q.last = append(q.waiting, s), s
	select {
	case q.added <- struct{}{}:
	default:
	}
	return q.serial
}

func (q *timestampQueue) noteWatched(r client.Revision) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.watched = r
}

// revisionsPerSecond returns how fast the cluster was written before the last timestamp. A burst that the watch has seen since
// counts at once, as the writes of a whole second.
func (q *timestampQueue) revisionsPerSecond() float64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.watched > q.last.Revision {
		return max(q.rate, float64(q.watched-q.last.Revision))
	}
	return q.rate
}

// reached returns the highest revision that the cluster is known to have reached, after it has noted one.
func (q *timestampQueue) reached(r client.Revision) client.Revision {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.highest = max(q.highest, r)
	return q.highest
}

// lastUpTo returns the revision of the last timestamp up to a revision, or 0, and whether one of these is urgent.
func (q *timestampQueue) lastUpTo(r client.Revision) (last client.Revision, u urgency) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := 0; i < len(q.waiting) && q.waiting[i].Revision <= r; i++ {
		last, u = q.waiting[i].Revision, u || q.waiting[i].urgency
	}
	return last, u
}

// upTo returns the timestamps up to a revision. They stay in the queue.
func (q *timestampQueue) upTo(r client.Revision) []stamp {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := slices.IndexFunc(q.waiting, func(s stamp) bool { return s.Revision > r })
	if n < 0 {
		n = len(q.waiting)
	}
	return slices.Clone(q.waiting[:n])
}

// remove removes the timestamps that upTo has returned.
func (q *timestampQueue) remove(stamps []stamp) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if n := len(stamps); n > 0 {
		q.waiting = slices.DeleteFunc(q.waiting, func(s stamp) bool { return s.serial <= stamps[n-1].serial })
	}
}

// firstAbove returns the oldest timestamp above a revision.
func (q *timestampQueue) firstAbove(r client.Revision) (stamp, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if i := slices.IndexFunc(q.waiting, func(s stamp) bool { return s.Revision > r }); i >= 0 {
		return q.waiting[i], true
	}
	return stamp{}, false
}

// takeTimestamp reads a timestamp. It checks the time afterwards, because the clock may leap during the request.
func (c *chain) takeTimestamp(ctx context.Context) (repository.Timestamp, error) {
	t, err := c.askForTimestamp(ctx)
	if err != nil || !c.clock.isDoubtful(t.Time) {
		return t, err
	}
	if _, err := c.fence(ctx); err != nil { // compares the clocks
		return t, err
	}
	return c.askForTimestamp(ctx)
}

// askForTimestamp breaks the chain if the newest revision has gone back.
func (c *chain) askForTimestamp(ctx context.Context) (t repository.Timestamp, err error) {
	before := c.timestamps.reached(0)
	err = c.retry.do(ctx, "ask for the newest revision", func(ctx context.Context) (err error) {
		t, err = c.readTimestamp(ctx)
		return err
	})
	if err == nil && t.Revision < before {
		err = c.broken("the cluster was rolled back from revision %d to %d", before, t.Revision)
	}
	c.timestamps.reached(t.Revision)
	return t, err
}

// tick takes a timestamp for the events. The settings, users and limits from just before it are durable first, so that no timestamp
// is restorable ahead of them.
func (c *chain) tick(ctx context.Context, u urgency) (serial uint64, err error) {
	c.ticking.Lock()
	defer c.ticking.Unlock()
	before := c.timestamps.reached(0)
	var contents []repository.Section
	for _, s := range c.state.frequent() {
		content, _, err := c.readSection(ctx, s)
		if err != nil {
			return 0, err
		}
		contents = append(contents, content)
	}
	at, err := c.takeTimestamp(ctx)
	if err != nil {
		return 0, err
	}
	writes := c.writer.StateWrites()
	for _, content := range contents {
		if err := c.writeState(ctx, at, content); err != nil {
			return 0, err
		}
	}
	if c.writer.StateWrites() != writes || c.policyAwaitsStamp {
		u = urgent // the state has no revision, so only this timestamp can restore it
	}
	c.policyCovers, c.policyAwaitsStamp = max(c.policyCovers, before), false
	return c.timestamps.add(at, u), nil
}

// coverWithPolicy returns when users and roles are durable that were read after a revision was written. Otherwise a
// backup could end with a secret, and lack the revocation that preceded it.
func (c *chain) coverWithPolicy(ctx context.Context, r client.Revision) error {
	c.ticking.Lock()
	defer c.ticking.Unlock()
	if c.policyCovers >= r {
		return nil
	}
	writes := c.writer.StateWrites()
	if err := c.poll(ctx, &c.state.policy); err != nil {
		return err
	}
	c.policyCovers, c.policyAwaitsStamp = r, c.policyAwaitsStamp || c.writer.StateWrites() != writes
	return nil
}

func (c *chain) keepTicking(ctx context.Context) error {
	for u := urgent; ; u = routine { // the first one shows that a process which has taken over works
		began := time.Now()
		if _, err := c.tick(ctx, u); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, c.Tuning.Interval-time.Since(began)); err != nil {
			return err
		}
	}
}
