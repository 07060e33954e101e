package feed

import (
	"cmp"
	"container/list"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/shard"
)

// Config configures a node's Hub. Its functions must not block. Only the bounds are optional.
type Config struct {
	Env env.Env
	// Newest returns a revision that is known to be allocated.
	Newest func() shard.Revision
	// AskNewest calls done once, with a revision that none was above when it was called.
	AskNewest func(done func(shard.Revision, error))
	// Replace returns the put that an event replaces if that is in a cache, else nil. It may keep the event's value.
	Replace func(*shard.Event) *shard.Event
	// MemoryBytes bounds each of these: all rings of the node, the events on their way there, the previous values that
	// are read for those, and one list of history. All kept lists together get half as much again. Default 8 MiB.
	// Less makes subscriptions read more from the disk.
	MemoryBytes int
	// SubscriptionBytes bounds the subscriptions of the node. One stream may have half of it. Modest streams may
	// exceed it by an eighth. Default 256 MiB.
	SubscriptionBytes int
	// Logger is told at most once a minute that subscriptions are refused.
	Logger *slog.Logger
}

// Hub serves the subscriptions of a node. Its methods are safe for concurrent use and never block.
type Hub struct {
	cfg      Config
	queue    env.Queue
	turnStep func() // turn

	lastStream atomic.Uint64 // its number

	previousPool    env.Queue
	prefetchedBytes atomic.Int64 // of the previous values that were read for mail

	mu                sync.Mutex // also guards the mail of feeds and subscriptions, and streams
	inbox             inbox
	scheduled         bool // a turn was submitted and has not taken the inbox
	timerSet          bool // a turn follows within batchDelay
	mailBytes         int  // of events that feeds have not applied
	subscriptionBytes int
	streams           map[*Stream]struct{} // those with subscriptions
	displaced         int                  // subscriptions that have not ended yet
	nextWarning       time.Duration

	// Owned by the queue:
	feeds      map[shard.Target]*Feed
	serial     uint64     // of the last feed or subscription
	unverified *list.List // subscriptions that ask for a revision which may be in the future
	verifying  bool       // AskNewest has not answered
	answerable []*bundle  // may have come to the end of a question in this step
	history    historyReader
	response   []byte // scratch
	disk       diskLatency
	hasRead    bool // this turn has read a previous value itself

	subscriptions, behind, ringBytes atomic.Int64
	events, diskReads, previousReads atomic.Uint64
}

// inbox lists those who have mail.
type inbox struct {
	feeds         []*Feed
	subscriptions []*subscription
	bundles       []*bundle
}

// NewHub returns a hub without subscriptions. It need not be closed.
func NewHub(cfg Config) *Hub {
	cfg.MemoryBytes = cmp.Or(cfg.MemoryBytes, 8<<20)
	cfg.SubscriptionBytes = cmp.Or(cfg.SubscriptionBytes, 256<<20)
	require.Fields(cfg)
	h := &Hub{cfg: cfg, queue: cfg.Env.NewQueue("feeds"), feeds: map[shard.Target]*Feed{}, unverified: list.New(),
		streams: map[*Stream]struct{}{}}
	h.turnStep = h.turn
	h.history = historyReader{hub: h, pool: cfg.Env.NewPool("history", 2*readsMax), bytesMax: cfg.MemoryBytes * 3 / 2}
	h.previousPool = cfg.Env.NewPool("watched values", readsMax)
	return h
}

// Stats are figures of a hub for metrics.
type Stats struct {
	Subscriptions int64  // one for each watch and shard
	Behind        int64  // subscriptions that wait for their client, the disk or a large delete
	RingBytes     int64  // of all rings
	Events        uint64 // sent so far
	DiskReads     uint64 // pages of history read so far
	PreviousReads uint64 // previous values that were read from the store for events of the rings
}

// Stats returns current figures.
func (h *Hub) Stats() Stats {
	return Stats{h.subscriptions.Load(), h.behind.Load(), h.ringBytes.Load(), h.events.Load(), h.diskReads.Load(), h.previousReads.Load()}
}

// Tick must be called several times per retention. It tells subscriptions without events how far their shard
// has come. Otherwise they would have to resume from below the GC threshold.
func (h *Hub) Tick() {
	if h.subscriptions.Load() == 0 {
		return
	}
	h.queue.Submit(func() {
		for _, f := range h.sortedFeeds() {
			f.tick()
		}
	})
}

// unlockAndWake submits a turn if none is scheduled.
func (h *Hub) unlockAndWake() {
	wake := !h.scheduled
	h.scheduled = true
	h.mu.Unlock()
	if wake {
		h.queue.Submit(h.turnStep)
	}
}

// batchDelay is the longest that events wait for a turn, if all subscriptions of their shard have shard.WatchBatched.
const batchDelay = 50 * time.Millisecond

// unlockAndWakeLater makes sure that a turn follows within batchDelay.
func (h *Hub) unlockAndWakeLater() {
	set := !h.scheduled && !h.timerSet
	h.timerSet = h.timerSet || set
	h.mu.Unlock()
	if set {
		h.cfg.Env.AfterFunc(batchDelay, h.queue, func() {
			h.mu.Lock()
			h.timerSet = false
			h.unlockAndWake()
		})
	}
}

func (h *Hub) turn() {
	h.mu.Lock()
	in := h.inbox
	h.inbox, h.scheduled = inbox{}, false
	h.mu.Unlock()
	h.hasRead = false
	for _, f := range in.feeds {
		f.takeMail()
	}
	for _, s := range in.subscriptions {
		s.takeMail()
	}
	for _, b := range in.bundles {
		b.takeMail()
	}
	h.finishStep()
}

// finishStep answers for bundles, begins what subscriptions have come to wait for, and restores the bound of the rings.
func (h *Hub) finishStep() {
	for _, b := range h.answerable {
		b.answer()
	}
	clear(h.answerable)
	h.answerable = h.answerable[:0]
	h.history.begin()
	h.verify()
	for h.ringBytes.Load() > int64(h.cfg.MemoryBytes) {
		for _, f := range h.sortedFeeds() {
			f.ring.halve()
		}
	}
}

// verify finds out whether the revisions that clients have asked for were allocated. A shard must not be closed up
// to one that a later write could get.
func (h *Hub) verify() {
	if h.verifying || h.unverified.Len() == 0 {
		return
	}
	asked := h.unverified
	h.unverified, h.verifying = list.New(), true
	h.cfg.AskNewest(func(newest shard.Revision, err error) {
		h.queue.Submit(func() {
			h.verifying = false
			for asked.Len() > 0 {
				if s := first(asked); err != nil || s.wanted > newest {
					s.end(cmp.Or(err, shard.ErrFutureRevision))
				} else {
					s.feed.await(s)
				}
			}
			h.finishStep()
		})
	})
}

// feedOf returns the feed of a source's target. It starts the source if there is none.
func (h *Hub) feedOf(source Source) *Feed {
	f := h.feeds[source.Target()]
	if f == nil {
		f = &Feed{hub: h, serial: h.nextSerial(), source: source, ring: ring{bytes: &h.ringBytes}}
		f.needed.Store(uint64(shard.MaxRevision))
		h.feeds[source.Target()] = f
		source.Start(f)
	}
	return f
}

func (h *Hub) nextSerial() uint64 {
	h.serial++
	return h.serial
}

func (h *Hub) sortedFeeds() []*Feed {
	return slices.SortedFunc(maps.Values(h.feeds), func(a, b *Feed) int { return cmp.Compare(a.serial, b.serial) })
}
