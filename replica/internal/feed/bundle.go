package feed

import "github.com/kiloraft/kiloraft/shard"

// bundle is the live subscriptions that one watch has on a stream. They share one question and one answer, so a watch over
// many shards exchanges messages with nodes and not with shards (shard.KindWatchControl).
//
// Invariant: the client knows the members when it reads an answer. A subscription joins and leaves only with a response of
// its own, and a stream's responses stay in order. One that is behind has left, so no answer waits for a client or the disk.
//
// A bundle ends with its last member, and an open question with it. The client sees that, too.
type bundle struct {
	stream *Stream
	watch  uint64

	// Guarded by the hub's lock:
	question shard.Revision // 0 unless the bundle is in the inbox
	asker    func(shard.Response)

	// Owned by the hub's queue:
	members []*subscription
	reply   func(shard.Response) // of the last question; nil once it is answered
	open    int                  // members that it waits for
}

// membership is the place of a subscription in its watch's bundle.
type membership struct {
	bundle  *bundle // nil: it is no member
	index   int     // in bundle.members
	awaited bool    // it counts in bundle.open
}

// CloseWatch serves a command of shard.KindWatchControl that names a watch. reply is called at most once: a later question
// takes over an open one, and a watch without a bundle gets no answer.
func (st *Stream) CloseWatch(c *shard.Command, reply func(shard.Response)) {
	h := st.hub
	h.mu.Lock()
	defer h.unlockAndWake()
	b := st.bundles[c.Op.Sequence]
	if b == nil || c.Revision == 0 {
		return
	}
	if b.question == 0 {
		h.inbox.bundles = append(h.inbox.bundles, b)
	}
	b.question, b.asker = max(b.question, c.Revision), reply
}

func (b *bundle) takeMail() {
	h := b.stream.hub
	h.mu.Lock()
	wanted := b.question
	b.question, b.reply = 0, b.asker
	h.mu.Unlock()
	for _, s := range b.members {
		if wanted <= max(s.closed(), s.feed.closed) {
			continue
		}
		if !s.member.awaited {
			s.member.awaited = true
			b.open++
		}
		s.wanted = max(s.wanted, wanted)
		s.ask()
	}
	h.answerable = append(h.answerable, b)
}

// answer is called between the steps of feeds, when each member was sent all that its feed has closed. A member that has
// joined after the question may keep the answer below it.
func (b *bundle) answer() {
	if b.reply == nil || b.open > 0 || len(b.members) == 0 {
		return
	}
	closed := shard.MaxRevision
	for _, s := range b.members {
		closed = min(closed, max(s.closed(), s.feed.closed))
	}
	b.reply(shard.Response{Result: shard.Result{Revision: closed, Count: b.watch}})
	b.reply = nil
}

// join makes a subscription a member. Its next response must say so.
func (s *subscription) join() {
	st := s.stream
	b := st.bundles[s.watch]
	if b == nil {
		b = &bundle{stream: st, watch: s.watch}
		st.hub.mu.Lock()
		st.bundles[s.watch] = b
		st.hub.mu.Unlock()
	}
	s.member = membership{bundle: b, index: len(b.members)}
	b.members = append(b.members, s)
}

// leave ends the membership, if there is one. The subscription's next response must say so.
func (s *subscription) leave() {
	b := s.member.bundle
	if b == nil {
		return
	}
	s.endWait()
	last := len(b.members) - 1
	moved := b.members[last]
	b.members[s.member.index], moved.member.index = moved, s.member.index
	b.members[last] = nil
	b.members, s.member = b.members[:last], membership{}
	if last == 0 {
		s.stream.hub.mu.Lock()
		delete(s.stream.bundles, s.watch)
		s.stream.hub.mu.Unlock()
	}
}

// endWait lets a bundle answer without waiting for this member any longer.
func (s *subscription) endWait() {
	m, h := &s.member, s.stream.hub
	if !m.awaited {
		return
	}
	m.awaited = false
	if m.bundle.open--; m.bundle.open == 0 {
		h.answerable = append(h.answerable, m.bundle)
	}
}
