package feed

import (
	"bytes"
	"container/list"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A subscription counts as its two keys and subscriptionOverhead.
const subscriptionOverhead = 512

// Stream holds the subscriptions of one client stream. Its methods are safe for concurrent use and never block.
type Stream struct {
	hub        *Hub
	number     uint64
	unsentSize int // of all subscriptions; owned by the hub's queue

	// Guarded by the hub's lock:
	subscriptions map[uint64]*subscription // by request ID
	bundles       map[uint64]*bundle       // by watch; only the hub's queue changes it, and reads it without the lock
	bytes         int
	closed        bool
	paused        atomic.Bool // may be read without the lock
	held          list.List   // subscriptions that wait for the end of the pause
}

// NewStream returns a stream, which the caller closes.
func (h *Hub) NewStream() *Stream {
	return &Stream{hub: h, number: h.lastStream.Add(1),
		subscriptions: map[uint64]*subscription{}, bundles: map[uint64]*bundle{}}
}

// Subscribe serves a checked command of shard.KindWatch that lies in the source's span. It keeps nothing of c. reply
// is called from steps, one at a time; a response's slices are valid only during the call.
//
// oldest is the oldest revision whose state the client may see. The subscription may begin below it. It ends with a
// shard.CompactedError when it comes to an event that would show an older state.
//
// After an error reply is never called. It is an InvalidError if the ID is in use or the stream has too many
// subscriptions, ErrBusy if the node has, and ErrDropped if the stream is closed. A subscription may also end with
// ErrBusy later (overdraft.go).
func (st *Stream) Subscribe(
	id uint64, c *shard.Command, oldest shard.Revision, source Source, reply func(shard.Response),
) error {
	s := &subscription{stream: st, id: id, watch: c.Op.Sequence, reply: reply, source: source, flags: c.Watch, next: after(c.Revision),
		span: shard.Span{Start: bytes.Clone(c.Start), End: bytes.Clone(c.End)}, oldest: oldest}
	if c.Watch&shard.WatchConfirmsStart != 0 {
		s.awaitsStart, s.wanted = true, c.Revision
	}
	if isOneKey(s.span) {
		s.span.Start = s.span.End[:len(c.Start)] // the second copy is the one in spanIndex
	}
	h := st.hub
	h.mu.Lock()
	defer h.unlockAndWake()
	switch {
	case st.closed:
		return shard.ErrDropped
	case id == 0 || st.subscriptions[id] != nil:
		return &shard.InvalidError{Field: "request", Reason: "of a watch has no ID of its own"}
	case st.bytes+s.bytes() > h.cfg.SubscriptionBytes/2:
		h.warnLocked("refusing watches of a client that has too many on this node's shards")
		return shard.InputWatch.Invalidf("is one too many for this client and node; watch a range instead of its keys")
	case h.subscriptionBytes+s.bytes() > h.cfg.SubscriptionBytes && !st.overdrawLocked(s.bytes()):
		h.warnLocked("watches wait, because this node's shards have too many")
		return shard.ErrBusy
	}
	st.subscriptions[id], h.streams[st] = s, struct{}{}
	st.bytes += s.bytes()
	h.subscriptionBytes += s.bytes()
	s.postLocked(&shard.Command{Bytes: c.Bytes, Watch: c.Watch})
	return nil
}

func (h *Hub) warnLocked(problem string) {
	if now := h.cfg.Env.Now(); now >= h.nextWarning {
		h.nextWarning = now + time.Minute
		h.cfg.Logger.Warn(problem + "; raise --memory, or watch ranges instead of single keys")
	}
}

// Control serves a command of shard.KindWatchControl. It does nothing if the subscription has ended.
func (st *Stream) Control(id uint64, c *shard.Command) {
	st.hub.mu.Lock()
	defer st.hub.unlockAndWake()
	if s := st.subscriptions[id]; s != nil {
		s.postLocked(c)
	}
}

// Pause stops events while the stream's responses pile up, or lets them go on. Credit alone does not prevent that: many
// subscriptions together have much of it. Pause may be called by a reply.
func (st *Stream) Pause(paused bool) {
	st.hub.mu.Lock()
	defer st.hub.unlockAndWake()
	for st.paused.Store(paused); !paused && st.held.Len() > 0; {
		s := st.held.Remove(st.held.Front()).(*subscription)
		s.held = nil
		s.postLocked(&shard.Command{})
	}
}

// holds reports whether the stream is paused. Then s gets mail when the pause ends.
func (st *Stream) holds(s *subscription) bool {
	if !st.paused.Load() {
		return false
	}
	st.hub.mu.Lock()
	defer st.hub.mu.Unlock()
	if st.paused.Load() && s.held == nil {
		s.held = st.held.PushBack(s)
	}
	return s.held != nil
}

// Close ends all subscriptions without a response. Closing twice is harmless.
func (st *Stream) Close() {
	st.hub.mu.Lock()
	if st.closed = true; len(st.subscriptions) == 0 {
		st.hub.mu.Unlock()
		return
	}
	for _, id := range slices.Sorted(maps.Keys(st.subscriptions)) {
		st.subscriptions[id].postLocked(&shard.Command{Cancel: true})
	}
	st.hub.unlockAndWake()
}

func (st *Stream) remove(s *subscription) {
	st.hub.mu.Lock()
	defer st.hub.mu.Unlock()
	if s.held != nil {
		st.held.Remove(s.held)
	}
	if delete(st.subscriptions, s.id); len(st.subscriptions) == 0 {
		delete(st.hub.streams, st)
	}
	if s.displaced {
		st.hub.displaced--
	}
	st.bytes -= s.bytes()
	st.hub.subscriptionBytes -= s.bytes()
}
