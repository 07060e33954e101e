package replica

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard"
)

// sessions finds the newest stream of each session, until it is closed and all its writes have a reply.
//
// A client chooses the number of its session, and could name that of somebody else. It must neither supersede that one's stream,
// nor keep it from opening the next. So the sessions of nodes are apart from those of clients, and each user has a stream of its own
// in a session.
//
// A session may change its user, though: when authentication is switched on or off. Its writes take effect once only if the new
// stream supersedes the old one then; see yieldsTo.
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
