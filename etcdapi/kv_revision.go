package etcdapi

// This file chooses the revision that a range reads. The node's router sends a read at a revision to the node's own
// replica if that is closed up to there (replica.LocalReader), and otherwise to the leader. If the client names the revision
// of a get, the replica is closed first, because the other gets of a transaction will follow.
//
//	linearizable   the cluster's newest revision
//	serializable   the newest one that the node knows, so that its clients read their own writes
//	               without an answer from the leaders: the newest one that the node's replicas can serve alone,
//	               if that has those writes (package ownwrites). Otherwise the read waits like a linearizable one
//
// A serializable read that names a revision asks the oracle only if the node does not know that revision. The node
// hears of a compaction before it acknowledges one, when its replica of the meta shard applies it, and from the oracle
// twice a second. Until then the read gets the exact old state, or fails in a shard that has removed it. A lagging
// member of etcd is late in the same way.

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/calls"
	"github.com/kiloraft/kiloraft/shard"
)

// majorityWait is how long a serializable read waits for other nodes, besides three round trips.
const majorityWait = 500 * time.Millisecond

// viewFor returns the state that a request reads, and the revision of its header.
func (s *kvService) viewFor(ctx context.Context, r *pb.RangeRequest) (v kvView, header client.Revision, err error) {
	keys := spanOf(r.Key, r.RangeEnd)
	if r.Serializable && r.Revision > 0 && !s.standby.isPossible() { // a standby serves all that it retains
		switch known, ok := s.knownRevisions(r.Key); {
		case client.Revision(r.Revision) < known.Compacted:
			return v, 0, rpctypes.ErrGRPCCompacted
		case ok && client.Revision(r.Revision) <= known.Newest:
			v = kvView{s: s, at: client.Revision(r.Revision), unclosed: keys.kind == manyKeys}
			v.keysOnly, v.nearby = !readsValues(r), keys.kind == oneKey
			v.closeReplicas(ctx, keys)
			return v, known.Newest, nil
		}
	}
	if r.Serializable {
		if v, header, err = s.serializableView(ctx, r, keys); err != errNotLocal {
			return v, header, err
		}
	}
	return s.linearizableView(ctx, r, keys)
}

func (s *kvService) linearizableView(ctx context.Context, r *pb.RangeRequest, keys keySpan) (
	kvView, client.Revision, error,
) {
	v := kvView{s: s, keysOnly: !readsValues(r), nearby: r.Revision > 0 && keys.kind == oneKey}
	if r.Revision <= 0 && !s.standby.isPossible() && s.leaderAsksForRevision(keys) {
		err := v.fetch(ctx, keys.start, client.ReportRevision(&v.at))
		return v, v.at, err
	}
	var revisions client.Revisions
	var err error
	if r.Revision <= 0 {
		revisions, err = s.newestRevisions(ctx, keys)
	} else {
		revisions, err = s.askRevisions(ctx)
	}
	if r.Serializable && errors.Is(err, shard.ErrStandby) {
		revisions, err = s.standby.revisions(ctx)
	}
	if err == nil {
		v.at, err = revisionToRead(r.Revision, revisions)
	}
	if err != nil {
		return v, 0, err
	}
	// Most ranges end within their first page of one shard. A near leader serves that faster than it closes a follower.
	v.unclosed = keys.kind == manyKeys
	if v.unclosed && (s.cfg.RoundTrip.IsLong() || s.cfg.ShardMap.HasSeveral(keys.full())) {
		v.closeReplicas(ctx, keys)
	}
	return v, revisions.Newest, nil
}

// Compactions has the newest compacted revision that a node has heard of. *replica.Store is one, and describes the
// methods. They do not block.
type Compactions interface {
	AddCompaction(compacted client.Revision)
	Compacted() client.Revision
}

// knownRevisions returns the revisions that the node has heard of. ok is false if these may lack a compaction that its
// earlier process has acknowledged, or if the cluster may be a standby.
func (s *kvService) knownRevisions(key []byte) (known client.Revisions, ok bool) {
	own := s.cfg.LocalReader.OwnWrites()
	ok = own.HasStart() && !s.standby.isPossible() // before Compacted, which is set first
	return client.Revisions{Newest: s.local(spanOf(key, nil)).Newest, Compacted: s.cfg.Compactions.Compacted()}, ok
}

func (s *Server) noteCompacted(revision client.Revision) {
	s.cfg.Compactions.AddCompaction(revision)
}

// newestRevisions returns the cluster's revisions for a read of the latest state, which needs no compacted revision.
func (s *kvService) newestRevisions(ctx context.Context, keys keySpan) (client.Revisions, error) {
	if keys.kind != noKeys {
		began := calls.Now()
		newest, ok := s.askOracle(ctx)
		rpc.RecordOf(ctx).Waited(calls.Revision, began)
		if ok {
			return client.Revisions{Newest: newest}, nil
		}
	}
	return s.askRevisions(ctx)
}

// askOracle asks for the newest revision directly, which usually needs no roll call. If that does not succeed soon, the
// caller asks through the client, whose retries and timeout apply.
func (s *Server) askOracle(ctx context.Context) (newest client.Revision, ok bool) {
	if s.standby.isPossible() { // the hint may be late, and then the oracle refuses
		return 0, false
	}
	brief, cancel := context.WithTimeout(ctx, majorityWait+s.cfg.RoundTrip.Times(3))
	defer cancel()
	newest, err := s.cfg.NewestRevision(brief)
	return newest, err == nil && !s.standby.isPossible()
}

// leaderAsksForRevision reports whether a get saves a round trip if its leader asks for the newest revision. It does
// not on the oracle's node, or if the own replica will probably serve it.
func (s *kvService) leaderAsksForRevision(keys keySpan) bool {
	if keys.kind != oneKey {
		return false
	}
	if oracle, _ := s.cfg.MetaLeader(); oracle == s.cfg.Node {
		return false
	}
	local := s.local(keys)
	return local.Behind || local.Closed < local.Newest
}

func revisionToRead(requested int64, revisions client.Revisions) (client.Revision, error) {
	switch at := client.Revision(requested); {
	case requested <= 0:
		return revisions.Newest, nil
	case at > revisions.Newest:
		return 0, rpctypes.ErrGRPCFutureRev
	case at < revisions.Compacted:
		return 0, rpctypes.ErrGRPCCompacted
	default:
		return at, nil
	}
}

var errNotLocal = errors.New("the node's replicas cannot serve the range")

// serializableView fails with errNotLocal if the request has to be served as a linearizable one. So has one for keys
// without a replica here: the node may not know of their writes.
func (s *kvService) serializableView(ctx context.Context, r *pb.RangeRequest, keys keySpan) (
	kvView, client.Revision, error,
) {
	local := s.local(keys)
	if !local.Complete {
		return kvView{}, 0, errNotLocal
	}
	current := r.Revision <= 0 && !local.Behind && local.Closed == local.Newest
	if !current && !s.monitor.leaderless() {
		brief, cancel := context.WithTimeout(ctx, majorityWait+s.cfg.RoundTrip.Times(3))
		defer cancel()
		v, header, err := s.recentView(brief, r, keys, local)
		if err == nil || (r.Revision > 0 && brief.Err() == nil) {
			return v, header, err
		}
		local = s.local(keys)
	}
	v := kvView{s: s, at: local.Closed}
	switch {
	case r.Revision <= 0 && keys.kind == oneKey: // needs no router, which may not have found the cluster
		kv, at, err := s.cfg.Member.ReadStale(ctx, keys.start)
		if err != nil {
			return v, 0, errNotLocal
		}
		v.at = max(v.at, at)
		v.remember(kv)
	case local.Closed == 0 || r.Revision > int64(local.Closed):
		return v, 0, errNotLocal
	case r.Revision > 0:
		return kvView{s: s, at: client.Revision(r.Revision), keysOnly: !readsValues(r)}, local.Closed, nil
	}
	if !current && !s.cfg.LocalReader.OwnWrites().Covers(keys.full(), v.at) {
		return kvView{}, 0, errNotLocal
	}
	return v, v.at, nil
}

// recentView returns a state that has the node's own writes, once it is known that all its shards serve it. Only the
// oracle knows whether a requested revision is compacted.
func (s *kvService) recentView(ctx context.Context, r *pb.RangeRequest, keys keySpan, local replica.LocalState) (
	v kvView, header client.Revision, err error,
) {
	v, header = kvView{s: s, at: local.Newest, unclosed: true, keysOnly: !readsValues(r)}, local.Newest
	if r.Revision > 0 || local.Behind {
		if v, header, err = s.linearizableView(ctx, r, keys); err != nil {
			return v, 0, err
		}
	}
	if keys.kind == oneKey {
		return v, header, v.fetch(ctx, keys.start)
	}
	if v.closeReplicas(ctx, keys); s.local(keys).Closed < v.at {
		_, err = s.client.Count(ctx, keys.start, keys.end, v.at) // the cheapest read of all its leaders
	}
	return v, header, err
}

func (s *kvService) local(keys keySpan) replica.LocalState {
	if keys.kind == noKeys {
		return replica.LocalState{Behind: true}
	}
	return s.cfg.LocalReader.State(keys.full())
}

// closeReplicas lets the node's replicas serve the rest of a range, as far as their leaders answer. It tries that once.
func (v *kvView) closeReplicas(ctx context.Context, keys keySpan) {
	if !v.unclosed {
		return
	}
	v.unclosed = false
	closed := make(chan struct{})
	v.s.cfg.LocalReader.CloseUpTo(keys.full(), v.at, func() { close(closed) })
	select {
	case <-closed:
	case <-ctx.Done(): // the next read fails
	}
}
