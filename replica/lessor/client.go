package lessor

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// Client asks the lessor whether leases are alive, for all replicas of a node, by one question at a time. It is safe
// for concurrent use and never blocks. The node's budget for writes bounds its callers.
//
// Invariant: a caller of Dead gets the answer to a question that was sent after its call. Only KnownAlive uses earlier answers.
type Client struct {
	// ElectionTimeout extends the timeout of a question. It is set before the first call.
	ElectionTimeout retry.ElectionTimeout

	kv        KV
	revisions Revisions // nil: no answer is kept

	questions atomic.Uint64

	mu      sync.Mutex
	asking  bool
	waiting []caller
	alive   map[shard.LeaseID]foundAlive
}

// foundAlive is the last answer about a living lease.
type foundAlive struct {
	after   shard.Revision // was allocated before the question was sent
	watched bool           // the lessor has to hear of further puts
}

// Revisions is what a node knows from the revision oracle. *revision.Client implements it.
type Revisions interface {
	// NewestKnown returns a revision that was allocated before the call, or 0.
	NewestKnown() shard.Revision
	// NoLeaseEnded reports whether it is known that no lease has ended between the allocations of two revisions.
	NoLeaseEnded(first, last shard.Revision) bool
}

// rememberedMax bounds the leases that a client remembers. One that is full begins anew: only leases that many puts share
// are worth remembering, and they return with their next put.
const rememberedMax = 4096

type caller struct {
	ids  []shard.LeaseID
	keys []shard.LeasedKey // of its puts; nil if it does not name them
	done func(dead []shard.LeaseID, err error)
}

// questionTimeout is longer than an election takes.
const questionTimeout = 5 * time.Second

// NewClient returns a client that remembers no answer.
func NewClient(kv KV) *Client { return &Client{kv: kv} }

// NewRememberingClient returns a node's client.
func NewRememberingClient(kv KV, revisions Revisions) *Client {
	return &Client{kv: kv, revisions: revisions, alive: map[shard.LeaseID]foundAlive{}}
}

// Questions returns how many questions the client has sent.
func (c *Client) Questions() uint64 { return c.questions.Load() }

// KnownAlive reports, without a question, whether each of some leases was alive at or after the allocation of a revision.
// It was if an earlier question found it alive, and no lease has ended from before that question until the allocation.
func (c *Client) KnownAlive(ids []shard.LeaseID, allocated shard.Revision) bool {
	alive, watched := c.recall(ids, allocated)
	return alive && !watched
}

// OnlyWatched reports whether KnownAlive would hold, if the lessor did not have to hear of the puts of some lease.
func (c *Client) OnlyWatched(ids []shard.LeaseID, allocated shard.Revision) bool {
	alive, watched := c.recall(ids, allocated)
	return alive && watched
}

func (c *Client) recall(ids []shard.LeaseID, allocated shard.Revision) (allAlive, anyWatched bool) {
	oldest := shard.MaxRevision
	c.mu.Lock()
	for _, id := range ids {
		found := c.alive[id]
		oldest, anyWatched = min(oldest, found.after), anyWatched || found.watched
	}
	c.mu.Unlock()
	return oldest != 0 && c.NoLeaseEnded(oldest, allocated), anyWatched
}

// NoLeaseEnded is that of Revisions. It is false for a client that remembers no answer.
func (c *Client) NoLeaseEnded(first, last shard.Revision) bool {
	return c.revisions != nil && c.revisions.NoLeaseEnded(first, last)
}

// remember notes the answer to a question that was sent after a revision was allocated.
func (c *Client) remember(ids []shard.LeaseID, listed listedLeases, after shard.Revision) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ids {
		dead, isListed := listed[id]
		if dead {
			delete(c.alive, id)
			continue
		}
		if len(c.alive) == rememberedMax {
			clear(c.alive)
		}
		c.alive[id] = foundAlive{after, isListed}
	}
}

// Dead passes to done those of some leases that are not alive, in the caller's order. Every other one was alive at a
// moment after the call. ids is kept until then. The only error is ErrNoRevision: the meta shard does not answer.
func (c *Client) Dead(ids []shard.LeaseID, done func(dead []shard.LeaseID, err error)) {
	c.Attaching(ids, nil, done)
}

// Attaching is Dead for puts that name all their keys, from cluster version 15 on. That spares the lessor searches.
func (c *Client) Attaching(ids []shard.LeaseID, keys []shard.LeasedKey, done func(dead []shard.LeaseID, err error)) {
	c.mu.Lock()
	c.waiting = append(c.waiting, caller{ids, keys, done})
	wasAsking := c.asking
	c.asking = true
	c.mu.Unlock()
	if !wasAsking {
		c.serveWaiting()
	}
}

func (c *Client) serveWaiting() {
	c.mu.Lock()
	callers := c.waiting
	c.waiting, c.asking = nil, len(callers) > 0
	c.mu.Unlock()
	if len(callers) == 0 {
		return
	}
	var ids []shard.LeaseID
	var keys []shard.LeasedKey
	for _, x := range callers {
		ids, keys = append(ids, x.ids...), append(keys, x.keys...)
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	questions := questionsByKey(keys, "")
	if slices.ContainsFunc(callers, func(x caller) bool { return len(x.keys) == 0 }) {
		questions = questionsByID(shard.KindDeadLeases, ids, "")
	}
	listed := listedLeases{}
	var after shard.Revision
	if c.revisions != nil {
		after = c.revisions.NewestKnown()
	}
	c.ask(questions, listed, func(err error) {
		if err == nil && after != 0 {
			c.remember(ids, listed, after)
		}
		for _, x := range callers {
			var own []shard.LeaseID
			for _, id := range x.ids {
				if dead := listed[id]; dead {
					own = append(own, id)
				}
			}
			x.done(own, err)
		}
		c.serveWaiting()
	})
}

// MayAttach passes a DeniedError to done unless a user may attach keys to some leases, from cluster version 15 on. The
// only other error is ErrNoRevision. The lessor may have to search, so the caller must not hold a revision.
//
// It does not ask for the leases of client.WithTTL. Nobody can renew or revoke these, so no key locks anybody out.
func (c *Client) MayAttach(user string, ids []shard.LeaseID, done func(error)) {
	ids = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(ids))), sharedlease.IsID)
	c.ask(questionsByID(shard.KindMayAttach, ids, user), nil, done)
}

// AttachingAs is MayAttach and then Attaching, in one question, from cluster version 16 on. It shares that question
// with no other caller, and remembers no answer. allAlive is false after an error.
func (c *Client) AttachingAs(user string, keys []shard.LeasedKey, done func(allAlive bool, err error)) {
	listed := listedLeases{}
	c.ask(questionsByKey(keys, user), listed, func(err error) {
		allAlive := err == nil
		for _, dead := range listed { //order-free: a conjunction
			allAlive = allAlive && !dead
		}
		done(allAlive, err)
	})
}

// listedLeases has the leases whose next put has to ask again. The value is true for those that are dead.
type listedLeases map[shard.LeaseID]bool

func questionsByID(kind shard.Kind, ids []shard.LeaseID, user string) (questions []shard.Command) {
	for chunk := range slices.Chunk(ids, shard.LeaseIDsMax) {
		questions = append(questions, shard.Command{Kind: kind, Leases: &shard.LeaseRequest{IDs: chunk, User: user}})
	}
	return questions
}

// questionBytesMax bounds the keys in one question.
const questionBytesMax = 256 << 10

func questionsByKey(keys []shard.LeasedKey, user string) (questions []shard.Command) {
	for len(keys) > 0 {
		n := 0
		for size := 0; n < len(keys) && size < questionBytesMax; n++ {
			size += leasedKeyBytes + len(keys[n].Key) + len(keys[n].End)
		}
		q := &shard.LeaseRequest{Keys: keys[:n], User: user}
		questions = append(questions, shard.Command{Kind: shard.KindAttaching, Leases: q})
		keys = keys[n:]
	}
	return questions
}

// ask sends questions one after the other, and adds the leases of their answers to a set.
func (c *Client) ask(questions []shard.Command, listed listedLeases, done func(error)) {
	if len(questions) == 0 {
		done(nil)
		return
	}
	c.questions.Add(1)
	options := router.Options{Timeout: c.ElectionTimeout.Extend(questionTimeout)}
	c.kv.DoWith(questions[0], options, func(encoded shard.Result, err error) {
		res, err := decodeResult(encoded, err)
		if denied, ok := errors.AsType[*shard.DeniedError](err); ok && questions[0].Leases.User != "" {
			done(denied)
			return
		}
		if err != nil {
			done(shard.ErrNoRevision)
			return
		}
		for _, l := range res.Leases {
			listed[l.ID] = listed[l.ID] || l.TTL == 0
		}
		c.ask(questions[1:], listed, done)
	})
}
