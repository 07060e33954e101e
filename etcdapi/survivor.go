package etcdapi

// etcd serves Snapshot, HashKV, Status and LeaseLeases from the member's own database, and runbooks call them on the
// survivor of a lost majority. Here they ask the cluster first.
//
// Invariant: a snapshot or a hash comes from the node's own replicas only if the meta shard has been silent for longer
// than an election takes (cutOffTicks), and has not answered during the call either.

import (
	"context"
	"errors"
	"iter"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/replica/lessor"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// errCannotAnswerAlone is not Unavailable, after which etcd's client would ask again without a word.
func errCannotAnswerAlone(reason error) error {
	return status.Errorf(codes.FailedPrecondition, "kiloraft: this node cannot reach a quorum, and cannot respond alone: "+
		"%v; ask another node, start those that are down, or see `kiloraft debug recover --help`", reason)
}

// askCluster calls ask with a context that ends if the node is cut off. It has two ticks even then, because the majority
// may just have returned. alone says that ask has failed, and that the node's own replicas should answer.
func (s *Server) askCluster(ctx context.Context, ask func(context.Context) error) (alone bool, err error) {
	asking, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		for asking.Err() == nil {
			select {
			case <-asking.Done():
			case <-time.After(2*monitorTick + s.cfg.RoundTrip.Times(3)):
				if s.monitor.cutOff() {
					cancel()
				}
			}
		}
	}()
	err = ask(asking)
	if err == nil || ctx.Err() != nil || (asking.Err() == nil && !s.monitor.cutOff()) {
		return false, err
	}
	return !needsLeader(ctx), shard.ErrUnavailable
}

// askRevision is askCluster for the newest revision.
func (s *Server) askRevision(ctx context.Context) (newest client.Revision, alone bool, err error) {
	alone, err = s.askCluster(ctx, func(ctx context.Context) (err error) {
		newest, err = s.client.Revision(ctx)
		return err
	})
	return newest, alone, err
}

// localState is what the node's replicas have. It keeps the engine's files until Close.
type localState struct {
	*storage.View
	revisions client.Revisions
}

func (s *Server) openLocalState() (*localState, error) {
	v, oldest, closed, err := s.cfg.LocalReader.OpenView()
	if err != nil {
		return nil, errCannotAnswerAlone(err)
	}
	value, _, _, readErr := v.Get(catalog.RestoreKey(), shard.MaxRevision)
	restore, err := catalog.DecodeRestoreRecord(value)
	if restore.Phase.Running() {
		err = errors.New("a restore or an import has not ended")
	}
	if err := errors.Join(readErr, err); err != nil {
		return nil, errCannotAnswerAlone(errors.Join(err, v.Close()))
	}
	return &localState{v, client.Revisions{Newest: closed, Compacted: oldest}}, nil
}

// keys is client.Scan of all keys at a revision.
func (l *localState) keys(ctx context.Context, at client.Revision) iter.Seq2[client.KeyValue, error] {
	return func(yield func(client.KeyValue, error) bool) {
		for span := shard.UserSpan(); span.Start != nil; {
			rows, resume, err := l.Scan(storage.ScanOptions{Span: span, At: at})
			if err := errors.Join(err, ctx.Err()); err != nil {
				yield(client.KeyValue{}, err)
				return
			}
			for _, row := range rows {
				row.Key = row.Key[1:] // without the keyspace
				if !yield(client.KeyValue(row), nil) {
					return
				}
			}
			span.Start = resume
		}
	}
}

// eachLease visits the leases that are not ending.
func (l *localState) eachLease(visit func(client.LeaseID, time.Duration) error) error {
	records := lessor.ScanGrants(0, shard.MaxLeaseID)
	for span := (shard.Span{Start: records.Start, End: records.End}); span.Start != nil; {
		rows, resume, readErr := l.Scan(storage.ScanOptions{Span: span, At: shard.MaxRevision})
		grants, _, err := lessor.DecodeGrants(shard.Result{Rows: rows})
		if err := errors.Join(readErr, err); err != nil {
			return err
		}
		for _, g := range grants {
			if err := visit(g.ID, g.TTL); err != nil {
				return err
			}
		}
		span.Start = resume
	}
	return nil
}

// localRevision returns the newest revision that all of the node's replicas have, or 0. It does not wait for the disk.
func (s *Server) localRevision() client.Revision {
	return s.cfg.LocalReader.State(shard.UserSpan()).Closed
}
