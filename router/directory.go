package router

import (
	"bytes"
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// directory is the state of the router's lookups in the shard directory. Requests whose shard is
// not known wait in Router.unrouted. After each answer all of them look into the cache again, so
// a few lookups serve many requests: a hundred that start at once on a cluster of fifty shards
// need a handful.
type directory struct {
	lookups     []*lookup
	prefetching bool // a page of records is on its way
	gaps        []gap
}

// gap is a range of keys for which the directory had no shard. The directory is not asked for
// them again until the given time.
type gap struct {
	start, last []byte // both included
	until       time.Duration
}

// lookup asks for the shard that covers a key or, in reverse, the keys just below it.
type lookup struct {
	key     []byte
	reverse bool
	scan    *Request
}

const (
	lookupsMax    = 4
	lookupTimeout = 5 * time.Second
	// prefetchRows is how many of the following shards a lookup fetches too.
	prefetchRows = 256
	// gapTime is how long a gap is believed, and gapsMax how many are kept.
	gapTime = 100 * time.Millisecond
	gapsMax = 16
)

// askDirectory starts lookups for requests that wait, up to lookupsMax.
func (r *Router) askDirectory() {
	for q := r.unrouted.head; q != nil && len(r.directory.lookups) < lookupsMax; q = q.next {
		if !r.directory.isAsked(q) {
			r.startLookup(&lookup{key: q.key, reverse: q.reverse()})
		}
	}
}

// inGap reports whether the directory was just asked in vain for the shard of q.
func (r *Router) inGap(q *Request) bool {
	for i := range r.directory.gaps {
		g := &r.directory.gaps[i]
		if r.now < g.until && g.contains(q.key) {
			return true
		}
	}
	return false
}

func (g *gap) contains(key []byte) bool {
	return bytes.Compare(g.start, key) <= 0 && bytes.Compare(key, g.last) <= 0
}

func (d *directory) addGap(g gap) {
	if len(d.gaps) == gapsMax {
		d.gaps = append(d.gaps[:0], d.gaps[1:]...)
	}
	d.gaps = append(d.gaps, g)
}

func (d *directory) isAsked(q *Request) bool {
	for _, l := range d.lookups {
		if l.reverse == q.reverse() && bytes.Equal(l.key, q.key) {
			return true
		}
	}
	return false
}

func (r *Router) startLookup(l *lookup) {
	l.key = bytes.Clone(l.key) // the request's memory may be reused before the answer
	r.directory.lookups = append(r.directory.lookups, l)
	r.stats.directoryLookups.Add(1)
	span := DirectorySpanBefore(l.key, !l.reverse)
	l.scan = r.scanDirectory(shard.Command{Kind: shard.KindScan, Start: span.Start, End: span.End, Reverse: true, Limit: 1}, func(res shard.Result, err error) {
		for i := range r.directory.lookups {
			if r.directory.lookups[i] == l {
				r.directory.lookups = append(r.directory.lookups[:i], r.directory.lookups[i+1:]...)
				break
			}
		}
		r.lookupEnded(l, res.Rows, err)
	})
}

// scanDirectory carries out a scan for the router itself. done is called within a turn, and may
// be called at once.
func (r *Router) scanDirectory(cmd shard.Command, done func(shard.Result, error)) *Request {
	q := &Request{internal: done}
	r.prepare(q, &cmd, &Options{})
	q.size = 0
	q.deadline.at = r.now + lookupTimeout
	r.start(q)
	return q
}

// lookupEnded dispatches the requests whose shard is known now.
//
// The directory lags behind splits and moves, so it may not know the shard that was looked up.
// Requests for it then take a detour to the shard before the key, whose node may know more.
// Others in the same gap back off.
func (r *Router) lookupEnded(l *lookup, rows []shard.Row, err error) {
	if errors.Is(err, shard.ErrDenied) { // the caller is no user, and would be denied everywhere
		for q := r.unrouted.pop(); q != nil; q = r.unrouted.pop() {
			r.finish(q, shard.Result{}, err)
		}
		return
	}
	var e DirectoryRecord
	if err == nil && len(rows) > 0 {
		e, err = r.cacheRecord(&rows[0])
	}
	found := err == nil && len(rows) > 0
	// Nothing is known from the end of the shard before the key up to the key.
	unknown := gap{start: e.Descriptor.Span.End, last: l.key, until: r.now + gapTime}
	var routed, detours, others requestList
	for q := r.unrouted.head; q != nil; {
		next := q.next
		list := (*requestList)(nil)
		if _, ok := r.routeOf(q); ok {
			list = &routed
		} else if q.reverse() == l.reverse && bytes.Equal(q.key, l.key) {
			list = &others
			if found && !q.system && q.backoffs%2 == 0 {
				list = &detours
			}
			q.lastError = err
		} else if err == nil && unknown.contains(q.key) {
			list = &others
		}
		if list != nil {
			r.unrouted.remove(q)
			q.state = stateRouting
			list.push(q)
		}
		q = next
	}
	if others.len+detours.len > 0 && err == nil {
		r.directory.addGap(unknown)
	}
	for q := others.pop(); q != nil; q = others.pop() {
		r.backOff(q, routeBackoff)
	}
	for q := detours.pop(); q != nil; q = detours.pop() {
		r.sendDetour(q, &e)
	}
	for q := routed.pop(); q != nil; q = routed.pop() {
		r.dispatch(q)
	}
	if found {
		r.prefetch(e.Descriptor.Span.End)
	}
}

// sendDetour sends a request to a shard that, as far as the directory knows, does not cover its
// key. The node refuses it, and sends what it knows of the key's surroundings.
func (r *Router) sendDetour(q *Request, e *DirectoryRecord) {
	route := &Route{Descriptor: e.Descriptor, Leader: Leader{Replica: e.Leader.Replica, Node: e.Leader.Node}, Term: e.Leader.Term}
	n, replica := r.chooseReplica(q, route)
	if n == nil || q.rangeCommand != nil || q.subscription != nil {
		r.backOff(q, routeBackoff)
		return
	}
	q.setTarget(route, replica)
	q.detour = true
	r.enqueue(n, q)
}

// cacheRecord puts a record of the directory into the cache.
func (r *Router) cacheRecord(row *shard.Row) (DirectoryRecord, error) {
	e, err := DecodeDirectoryRecord(row.Value)
	if err != nil {
		r.log.Error("cannot decode a record of the shard directory", "revision", uint64(row.Revision), "error", err)
		return e, err
	}
	r.routes.RemoveGivenUp(&e.Descriptor)
	id := e.Descriptor.ID
	if _, known := r.routes.Shard(id); known {
		r.insert(e.Descriptor)
	} else {
		r.routes.Insert(e.Descriptor)
	}
	if e.Leader.Node != 0 && e.Leader.Replica != 0 {
		r.setLeader(id, Leader{Replica: e.Leader.Replica, Node: e.Leader.Node}, e.Leader.Term)
	}
	return e, nil
}

// prefetch fetches a page of directory records, beginning with the shard at a key. It does
// nothing if a page is on its way or that shard is known.
func (r *Router) prefetch(start []byte) {
	rows := min(prefetchRows, r.cfg.CacheShards/4)
	if r.fatal != nil || r.directory.prefetching || rows == 0 || bytes.Compare(start, shard.UserSpan().End) >= 0 {
		return
	}
	if _, known := r.routes.Lookup(start); known {
		return
	}
	r.directory.prefetching = true
	r.stats.directoryScans.Add(1)
	span := DirectorySpanFrom(start)
	r.scanDirectory(shard.Command{Kind: shard.KindScan, Start: span.Start, End: span.End, Limit: uint64(rows)}, func(res shard.Result, err error) {
		r.directory.prefetching = false
		if err != nil {
			return // requests that need the records look them up
		}
		for i := range res.Rows {
			if _, err := r.cacheRecord(&res.Rows[i]); err != nil {
				break
			}
		}
		var routed requestList
		for q := r.unrouted.head; q != nil; {
			next := q.next
			if _, ok := r.routeOf(q); ok {
				r.unrouted.remove(q)
				q.state = stateRouting
				routed.push(q)
			}
			q = next
		}
		for q := routed.pop(); q != nil; q = routed.pop() {
			r.dispatch(q)
		}
	})
}
