package replica

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/replica/internal/feed"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// Stream is a client's stream of operations. Its methods are safe for concurrent use.
//
// # The simple case
//
// When a stream breaks, the session opens a new one, and repeats the operations that have no reply. When the later
// attempt is applied, it looks for what the earlier one wrote, and so the operation takes effect once.
//
// # What breaks
//
// The earlier attempt may still be on its way: in a frame that is in flight, or as a write that waits here for a
// revision or for its group. For example, a put waits on stream 1, and its repetition on stream 2 is applied first.
// That finds nothing, and writes. If the first attempt then entered the log, the put would take effect twice.
//
// # The rule
//
// A new stream supersedes the older one of its session. From then on the older stream accepts no writes, and those of
// its writes that are not in a log yet never enter one.
//
// A client chooses the number of its session, and could name that of somebody else. For example, if the user bob opens
// stream 9 of alice's session, that must neither supersede her stream 1, nor keep her from opening stream 2. So the
// sessions of nodes are apart from those of clients, and each user has a stream of its own in a session.
//
// A session may change its user, though: when authentication is switched on or off. Its writes take effect once only if
// the new stream supersedes the old one then; see yieldsTo.
type Stream struct {
	store   *Store
	session shard.Session
	number  uint64
	trusted bool
	exempt  bool   // from rates
	caller  Caller // nil: all keys of users are open
	user    string // of the caller when the stream was opened
	watches *feed.Stream
	recheck policyseq.Caller // the caller, if its rights follow the policy

	// For backlogs (backlog.go):
	serial             uint64 // unique in the store
	peer               overload.Peer
	requests           overload.Caller
	congestionReported atomic.Int64 // the last congestionReportInterval with a report

	mu       sync.Mutex
	closed   bool   // or superseded: no write is accepted
	writes   *write // between Execute and their reply, linked by next and prev
	onNewest func(newest shard.Revision)
}

// OpenStream opens a stream of a session. The number must be larger than that of the session's
// current stream. Otherwise a newer stream was opened first, and an InvalidError is returned.
//
// When OpenStream returns, a write of an older stream that is not in a log yet will never enter
// one: its caller gets ErrDropped. Only then may the server send its handshake. trusted means that
// the stream belongs to a node, which may read and write the system keyspace. The caller closes the
// stream.
func (s *Store) OpenStream(session shard.Session, number uint64, trusted bool) (*Stream, error) {
	return s.open(&Stream{session: session, number: number, trusted: trusted})
}

// OpenUserStream is OpenStream for a client whose commands are checked against its rights (permit.go).
func (s *Store) OpenUserStream(session shard.Session, number uint64, caller Caller) (*Stream, error) {
	st := &Stream{session: session, number: number, caller: caller, user: caller.Rights().User()}
	st.recheck, _ = caller.(policyseq.Caller)
	return s.open(st)
}

func (s *Store) open(st *Stream) (*Stream, error) {
	if st.session == 0 || st.number == 0 {
		return nil, &shard.InvalidError{Field: "stream", Reason: "has no session or no number"}
	}
	st.store, st.watches, st.serial = s, s.feeds.NewStream(), s.streamsOpened.Add(1)
	if err := s.sessions.add(st); err != nil {
		return nil, err
	}
	return st, nil
}

// OnNewestRevision makes the store call notify with Store.NewestRevision at least ten times per
// retention, so that the client of an idle stream learns it.
//
// The client needs it for the start revisions of its writes: a write whose start revision is
// below its shard's GC threshold cannot be repeated. A GC threshold is a revision that the
// shard's leader had applied one retention ago. The newest revisions that this node has sent since
// are not below it.
//
// notify is called from a step, which it must not block, and perhaps once more after Close.
func (st *Stream) OnNewestRevision(notify func(newest shard.Revision)) {
	st.mu.Lock()
	st.onNewest = notify
	st.mu.Unlock()
}

// NotifyStreams calls the functions of OnNewestRevision now. A caller uses it to send its clients
// something else.
func (s *Store) NotifyStreams() {
	streams := s.sessions.all()
	newest := s.NewestRevision()
	for _, st := range streams {
		st.mu.Lock()
		notify := st.onNewest
		if st.closed {
			notify = nil
		}
		st.mu.Unlock()
		if notify != nil {
			notify(newest)
		}
	}
}

// NewestRevision returns the newest revision that this node knows to be allocated: for one of
// its own writes, applied by one of its replicas, or closed for a watch. It returns 0 if there is none.
func (s *Store) NewestRevision() shard.Revision {
	return max(shard.Revision(s.newestLearned.Load()), s.cfg.Revisions.NewestKnown())
}

// learnRevision records that a revision was allocated.
func (s *Store) learnRevision(r shard.Revision) {
	for {
		newest := s.newestLearned.Load()
		if uint64(r) <= newest || s.newestLearned.CompareAndSwap(newest, uint64(r)) {
			return
		}
	}
}

// Execute carries out one request of the stream; see Store.Execute. On a stream that is closed
// or superseded a write gets ErrDropped. The commands of watches get any number of replies (shard.KindWatch).
func (st *Stream) Execute(q shard.Request, reply func(shard.Response)) {
	st.store.receive(&q, st.trusted, st, reply)
}

// PauseWatches stops the events of the stream's watches, or lets them go on. It may be called by a reply.
func (st *Stream) PauseWatches(paused bool) { st.watches.Pause(paused) }

// Close ends the stream and its watches. Its operations continue until a newer stream of the session is opened,
// except that those in a backlog get ErrBusy.
func (st *Stream) Close() {
	st.watches.Close()
	st.mu.Lock()
	st.closed = true
	idle := st.writes == nil
	st.mu.Unlock()
	if idle {
		st.store.sessions.remove(st)
	}
}

// supersede cancels the writes that are not in a log yet. The group checks the flag when it
// packs an entry (see raftgroup.Proposal). A later attempt arrives on the newer stream, so it is
// proposed after the flag is set here.
func (st *Stream) supersede() {
	st.watches.Close()
	st.mu.Lock()
	defer st.mu.Unlock()
	st.closed = true
	for w := st.writes; w != nil; w = w.next {
		w.proposal.Cancelled.Store(true)
	}
}

// add registers a write, and reports whether it may go on. A retry cancels the earlier attempts of
// its operation on this stream: a caller may have given one up and sent it again, and an attempt
// without the retry mark must not enter the log after one with it (package router). Retries are
// rare, so a search of all writes is cheap enough.
func (st *Stream) add(w *write, retry bool) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.closed {
		return false
	}
	for o := st.writes; retry && o != nil; o = o.next {
		if o.op == w.op {
			o.proposal.Cancelled.Store(true)
		}
	}
	w.stream, w.prev, w.next = st, nil, st.writes
	if w.next != nil {
		w.next.prev = w
	}
	st.writes = w
	return true
}

// remove removes a write that is about to be replied to.
func (st *Stream) remove(w *write) {
	st.mu.Lock()
	if w.next != nil {
		w.next.prev = w.prev
	}
	if w.prev != nil {
		w.prev.next = w.next
	} else {
		st.writes = w.next
	}
	w.stream, w.prev, w.next = nil, nil, nil
	done := st.closed && st.writes == nil
	st.mu.Unlock()
	if done {
		st.store.sessions.remove(st)
	}
}

// sessions finds the newest stream of each session, until it is closed and all its writes have a reply; see Stream.
//
// Lock order: sessions.mu before Stream.mu.
type sessions struct {
	mu      sync.Mutex
	streams map[sessionKey][]*Stream // at most one for each user
	// ofNodes has the sessions of the trusted streams, sorted. A change replaces the slice, so requests take no lock.
	ofNodes atomic.Pointer[[]shard.Session]
}

type sessionKey struct {
	session shard.Session
	trusted bool
}

func (st *Stream) key() sessionKey {
	return sessionKey{st.session, st.trusted}
}

// add registers a stream, and supersedes the older ones that it replaces.
func (x *sessions) add(st *Stream) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	others := x.streams[st.key()]
	for _, older := range others {
		if older.user == st.user && older.number >= st.number {
			return &shard.InvalidError{Field: "stream", Reason: fmt.Sprintf("has number %d, and number %d of its session is open already", st.number, older.number)}
		}
	}
	others = slices.DeleteFunc(others, func(older *Stream) bool {
		yields := older.yieldsTo(st)
		if yields {
			older.supersede()
		}
		return yields
	})
	if x.streams == nil {
		x.streams = make(map[sessionKey][]*Stream)
	}
	x.streams[st.key()] = append(others, st)
	if st.trusted {
		x.setOfNodeLocked(st.session, true)
	}
	return nil
}

// yieldsTo reports whether another stream of the session supersedes this one. The stream of another user does if that user may do
// everything, or if this stream has ended or is about to, so that its caller loses no answer.
func (st *Stream) yieldsTo(newer *Stream) bool {
	if st.number >= newer.number {
		return false
	}
	if st.user == newer.user || newer.rights().IsRoot() || st.caller != nil && !st.caller.Admitted() {
		return true
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.closed
}

// remove removes a stream that has ended, unless a newer one has taken its place.
func (x *sessions) remove(st *Stream) {
	x.mu.Lock()
	defer x.mu.Unlock()
	streams := x.streams[st.key()]
	switch i := slices.Index(streams, st); {
	case i < 0:
	case len(streams) > 1:
		x.streams[st.key()] = slices.Delete(streams, i, i+1)
	default:
		delete(x.streams, st.key())
		if st.trusted {
			x.setOfNodeLocked(st.session, false)
		}
	}
}

// all returns the streams by session, those of nodes first.
func (x *sessions) all() []*Stream {
	x.mu.Lock()
	//order-free: sorted right after
	streams := slices.Concat(slices.Collect(maps.Values(x.streams))...)
	x.mu.Unlock()
	slices.SortFunc(streams, compareStreams)
	return streams
}

func compareStreams(a, b *Stream) int {
	switch {
	case a.session != b.session || a.trusted == b.trusted:
		return cmp.Or(cmp.Compare(a.session, b.session), cmp.Compare(a.user, b.user))
	case a.trusted:
		return -1
	}
	return 1
}

// isOfNode reports whether a trusted stream has the session.
func (x *sessions) isOfNode(session shard.Session) (found bool) {
	if all := x.ofNodes.Load(); all != nil {
		_, found = slices.BinarySearch(*all, session)
	}
	return found
}

// setOfNodeLocked adds a session to ofNodes, or removes it.
func (x *sessions) setOfNodeLocked(session shard.Session, open bool) {
	var all []shard.Session
	if old := x.ofNodes.Load(); old != nil {
		all = slices.DeleteFunc(slices.Clone(*old), func(s shard.Session) bool { return s == session })
	}
	if open {
		all = append(all, session)
		slices.Sort(all)
	}
	x.ofNodes.Store(&all)
}
