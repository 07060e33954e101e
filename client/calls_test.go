package client_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// subject has all that has methods which make requests. The key k has a value, and the election "held" has a leader.
type subject struct {
	*client.Client
	session  *client.Session
	lock     *client.Lock
	watcher  *client.Watcher
	lease    client.LeaseID
	revision client.Revision // of k

	fullPortions int // of MultiGet and MultiPut, before the last one
}

var keyK = []byte("k")

func newSubject(ctx context.Context, c *client.Client) *subject {
	s := &subject{Client: c, session: must(c.NewSession(ctx, time.Hour)), lease: must(c.Grant(ctx, time.Hour)).ID}
	s.lock, s.revision = must(s.session.Campaign(ctx, "held", nil)), must(c.Put(ctx, keyK, []byte("1")))
	s.watcher = must(c.Watch(ctx, client.WatchOptions{From: s.revision + 1}))
	return s
}

func firstError[T any](sequence iter.Seq2[T, error]) error {
	for _, err := range sequence {
		return err
	}
	return nil
}

func (s *subject) manyPairs() (pairs []client.KeyValue, keys [][]byte) {
	for i := range s.fullPortions*client.MultiOpsMax + 2 {
		keys = append(keys, fmt.Appendf(nil, "many/%d", i))
		pairs = append(pairs, client.KeyValue{Key: keys[i]})
	}
	return pairs, keys
}

// byHand returns a call in a transaction of Begin.
func byHand(call func(*client.Tx) error) func(context.Context, *subject) error {
	return func(ctx context.Context, s *subject) error { return call(must(s.Begin(ctx))) }
}

// everyCall has at least one case for each method that makes requests. A name is that of the method, and a variant.
var everyCall = []struct {
	name string
	call func(context.Context, *subject) error
}{
	{"Get", func(ctx context.Context, s *subject) error { return errorOf(s.Get(ctx, keyK)) }},
	{"GetAt", func(ctx context.Context, s *subject) error { return errorOf(s.GetAt(ctx, keyK, s.revision)) }},
	{"Put", func(ctx context.Context, s *subject) error { return errorOf(s.Put(ctx, keyK, nil)) }},
	{"Put with a TTL", func(ctx context.Context, s *subject) error {
		return errorOf(s.Put(ctx, keyK, nil, client.WithTTL(time.Hour)))
	}},
	{"Delete", func(ctx context.Context, s *subject) error { return errorOf(s.Delete(ctx, keyK)) }},
	{"Add", func(ctx context.Context, s *subject) error {
		_, _, err := s.Add(ctx, keyK, 1)
		return err
	}},
	{"Append", func(ctx context.Context, s *subject) error {
		_, _, err := s.Append(ctx, keyK, nil, nil)
		return err
	}},
	{"MultiGet", func(ctx context.Context, s *subject) error {
		_, keys := s.manyPairs()
		return errorOf(s.MultiGet(ctx, keys))
	}},
	{"MultiPut", func(ctx context.Context, s *subject) error {
		pairs, _ := s.manyPairs()
		_, errs := s.MultiPut(ctx, pairs)
		return cmp.Or(errs[max(len(errs)-1, 0):]...)
	}},
	{"MultiPut of a repeated key", func(ctx context.Context, s *subject) error {
		_, errs := s.MultiPut(ctx, []client.KeyValue{{Key: keyK}, {Key: keyK}})
		return cmp.Or(errs...)
	}},
	{"MultiPut with a TTL", func(ctx context.Context, s *subject) error {
		pairs, _ := s.manyPairs()
		_, errs := s.MultiPut(ctx, pairs, client.WithTTL(time.Hour))
		return cmp.Or(errs[max(len(errs)-1, 0):]...)
	}},
	{"CompareAndSwap", func(ctx context.Context, s *subject) error {
		return errorOf(s.CompareAndSwap(ctx, keyK, client.IfPresent(), nil, client.WithTTL(time.Hour)))
	}},
	{"Batch", func(ctx context.Context, s *subject) error {
		return errorOf(s.Batch(ctx, client.BatchRequest{Then: []client.BatchOp{client.PutOp(keyK, nil)}}))
	}},
	{"Batch of the large form", func(ctx context.Context, s *subject) error {
		ops := []client.BatchOp{client.GetOp(keyK), client.DeleteAllOp([]byte("many/"), []byte("many0"))}
		return errorOf(s.Batch(ctx, client.BatchRequest{Then: ops}))
	}},
	{"DeleteRange", func(ctx context.Context, s *subject) error { return errorOf(s.DeleteRange(ctx, keyK, nil)) }},
	{"Transact", func(ctx context.Context, s *subject) error {
		return errorOf(s.Transact(ctx, func(tx *client.Tx) error {
			return cmp.Or(errorOf(tx.Get(keyK)), tx.Put([]byte("copy"), nil, client.WithTTL(time.Hour)))
		}))
	}},
	{"Tx.Get", byHand(func(tx *client.Tx) error { return errorOf(tx.Get(keyK)) })},
	{"Tx.GetSnapshot", byHand(func(tx *client.Tx) error { return errorOf(tx.GetSnapshot(keyK)) })},
	{"Tx.MultiGet", byHand(func(tx *client.Tx) error { return errorOf(tx.MultiGet(keys("a", "k"))) })},
	{"Tx.MultiGetSnapshot", byHand(func(tx *client.Tx) error { return errorOf(tx.MultiGetSnapshot(keys("k"))) })},
	{"Tx.Scan", byHand(func(tx *client.Tx) error { return firstError(tx.Scan(client.ScanOptions{})) })},
	{"Tx.ScanSnapshot", byHand(func(tx *client.Tx) error { return firstError(tx.ScanSnapshot(client.ScanOptions{})) })},
	{"Tx.DeleteRange", byHand(func(tx *client.Tx) error { return errorOf(tx.DeleteRange(nil, nil)) })},
	{"Tx.Revision", byHand(func(tx *client.Tx) error { return errorOf(tx.Revision()) })},
	{"Tx.Commit", byHand(func(tx *client.Tx) error {
		return cmp.Or(tx.Put(keyK, nil, client.WithTTL(time.Hour)), errorOf(tx.Commit()))
	})},
	{"Scan", func(ctx context.Context, s *subject) error { return firstError(s.Scan(ctx, client.ScanOptions{})) }},
	{"ScanPage", func(ctx context.Context, s *subject) error {
		_, _, err := s.ScanPage(ctx, client.ScanOptions{})
		return err
	}},
	{"Count", func(ctx context.Context, s *subject) error { return errorOf(s.Count(ctx, nil, nil, 0)) }},
	{"List", func(ctx context.Context, s *subject) error {
		return firstError(s.List(ctx, client.ListOptions{Delimiter: []byte("/")}))
	}},
	{"ListPage", func(ctx context.Context, s *subject) error {
		_, _, err := s.ListPage(ctx, client.ListOptions{Delimiter: []byte("/")})
		return err
	}},
	{"History", func(ctx context.Context, s *subject) error {
		return errorOf(s.History(ctx, keyK, client.HistoryOptions{}))
	}},
	{"Revision", func(ctx context.Context, s *subject) error { return errorOf(s.Revision(ctx)) }},
	{"Revisions", func(ctx context.Context, s *subject) error { return errorOf(s.Revisions(ctx)) }},
	{"NewOperation", func(ctx context.Context, s *subject) error { return errorOf(s.NewOperation(ctx)) }},
	{"Compact", func(ctx context.Context, s *subject) error { return s.Compact(ctx, s.revision) }},
	{"Watch", func(ctx context.Context, s *subject) error {
		w, err := s.Watch(ctx, client.WatchOptions{})
		if err == nil {
			w.Close()
		}
		return err
	}},
	{"Watcher.RequestProgress", func(ctx context.Context, s *subject) error {
		return errorOf(s.watcher.RequestProgress(ctx))
	}},
	{"Grant", func(ctx context.Context, s *subject) error { return errorOf(s.Grant(ctx, time.Hour)) }},
	{"KeepAlive", func(ctx context.Context, s *subject) error { return errorOf(s.KeepAlive(ctx, s.lease)) }},
	{"KeepAliveAll", func(ctx context.Context, s *subject) error {
		return errorOf(s.KeepAliveAll(ctx, []client.LeaseID{s.lease}))
	}},
	{"TimeToLive", func(ctx context.Context, s *subject) error { return errorOf(s.TimeToLive(ctx, s.lease)) }},
	{"AskLessor", func(ctx context.Context, s *subject) error {
		return errorOf(s.AskLessor(ctx, shard.KindTimeToLive, shard.LeaseRequest{ID: s.lease}))
	}},
	{"LeaseKeys", func(ctx context.Context, s *subject) error { return firstError(s.LeaseKeys(ctx, s.lease)) }},
	{"Leases", func(ctx context.Context, s *subject) error { return firstError(s.Leases(ctx)) }},
	{"Revoke", func(ctx context.Context, s *subject) error { return s.Revoke(ctx, s.lease) }},
	{"RevokeWithRevision", func(ctx context.Context, s *subject) error {
		return errorOf(s.RevokeWithRevision(ctx, s.lease))
	}},
	{"NewSession", func(ctx context.Context, s *subject) error { return errorOf(s.NewSession(ctx, time.Hour)) }},
	{"Session.Close", func(ctx context.Context, s *subject) error { return s.session.Close(ctx) }},
	{"Session.Lock", func(ctx context.Context, s *subject) error { return errorOf(s.session.Lock(ctx, rand.Text())) }},
	{"Session.Campaign", func(ctx context.Context, s *subject) error {
		return errorOf(s.session.Campaign(ctx, rand.Text(), nil))
	}},
	{"Lock.Unlock", func(ctx context.Context, s *subject) error { return s.lock.Unlock(ctx) }},
	{"Leader", func(ctx context.Context, s *subject) error { return errorOf(s.Leader(ctx, "held")) }},
	{"ObserveLeader", func(ctx context.Context, s *subject) error { return firstError(s.ObserveLeader(ctx, "held")) }},
}

// methodOf returns the method of a case of everyCall.
func methodOf(name string) string { return strings.Fields(name)[0] }

func TestEveryCallHasACase(t *testing.T) {
	for prefix, x := range map[string]struct { //order-free: independent cases
		value  any
		others string // the methods that make no request, or that wait for events
	}{
		"":         {new(client.Client), "Begin Close Cluster Router WithPrefix"},
		"Tx.":      {new(client.Tx), "Add Append Attempt ClearRange Delete Guard Put ReadOnly ReserveOnConflict Rollback SetMaxAttempts"},
		"Session.": {new(client.Session), "Client Done Err Lease"},
		"Lock.":    {new(client.Lock), "Done Err Guard Revision"},
		"Watcher.": {new(client.Watcher), "Check Close From Next NextFunc RequestProgressTo"},
	} {
		names := x.others
		for _, c := range everyCall {
			if method, ok := strings.CutPrefix(methodOf(c.name), prefix); ok {
				names += " " + method
			}
		}
		expectAllMethods(t, x.value, names, "everyCall")
	}
}
