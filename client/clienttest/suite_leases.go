package clienttest

import (
	"errors"
	"iter"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
)

func (s *suite) grant(t *testing.T) client.LeaseID {
	t.Helper()
	l, err := s.Grant(s.ctx, time.Hour)
	if err != nil || l.TTL != time.Hour {
		t.Fatalf("granted %+v, %v", l, err)
	}
	return l.ID
}

func collectAll[T any](t *testing.T, all iter.Seq2[T, error]) (list []T) {
	t.Helper()
	for x, err := range all {
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, x)
	}
	return list
}

// leasedKeys attaches a key by each kind of put.
func leasedKeys(t *testing.T, s *suite) {
	id, other := s.grant(t), s.grant(t)
	with := client.WithLease(id)
	_, errs := s.MultiPut(s.ctx, []client.KeyValue{{Key: s.key(0)}, {Key: s.key("detached")}, {Key: s.key("moved")}}, with)
	note := func(_ any, err error) { errs = append(errs, err) }
	note(s.Put(s.ctx, s.key(1), nil, with))
	note(s.CompareAndSwap(s.ctx, s.key(2), client.IfAbsent(), nil, with))
	moved := client.PutOp(s.key("moved"), nil)
	moved.Lease = other
	note(s.Batch(s.ctx, client.BatchRequest{Then: []client.BatchOp{client.PutOp(s.key(3), nil), moved}}, with))
	note(s.Transact(s.ctx, func(tx *client.Tx) error { return tx.Put(s.key(4), nil, with) }))
	note(s.Put(s.ctx, s.key("detached"), nil))
	note(s.KeepAlive(s.ctx, id))
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	if keys := collectAll(t, s.LeaseKeys(s.ctx, id)); !slices.EqualFunc(keys, [][]byte{s.key(0), s.key(1), s.key(2), s.key(3), s.key(4)}, slices.Equal) {
		t.Errorf("the lease has the keys %q", keys)
	}
	if err := s.Revoke(s.ctx, id); err != nil {
		t.Fatal(err)
	}
	left := collectAll(t, s.Scan(s.ctx, client.ScanOptions{Start: s.prefix, End: s.end()}))
	if len(left) != 2 || !slices.Equal(left[0].Key, s.key("detached")) || !slices.Equal(left[1].Key, s.key("moved")) {
		t.Errorf("after the revoke there are %+v", left)
	}
}

func listOfLeases(t *testing.T, s *suite) {
	var granted, listed []client.LeaseID
	for range 7 {
		granted = append(granted, s.grant(t))
	}
	for _, l := range collectAll(t, s.Leases(s.ctx)) {
		if slices.Contains(granted, l.ID) {
			listed = append(listed, l.ID)
		}
	}
	if slices.Sort(granted); !slices.Equal(listed, granted) {
		t.Errorf("listed %v, want %v", listed, granted)
	}
}

func badLeases(t *testing.T, s *suite) {
	for asked, want := range map[time.Duration]time.Duration{-time.Hour: client.LeaseTTLMin, time.Second: client.LeaseTTLMin, client.LeaseTTLMax: client.LeaseTTLMax} { //order-free: independent cases
		if l, err := s.Grant(s.ctx, asked); err != nil || l.TTL != want {
			t.Errorf("a lease of %v: %+v, %v", asked, l, err)
		}
	}
	id := s.grant(t)
	errorOf := func(_ any, err error) error { return err }
	for i, err := range []error{
		errorOf(s.Grant(s.ctx, math.MaxInt64)),
		errorOf(s.Grant(s.ctx, time.Hour, client.WithLease(1<<63))),
		errorOf(s.KeepAlive(s.ctx, 1<<63)),
		errorOf(s.Delete(s.ctx, s.key(), client.WithLease(id))),
		errorOf(s.Get(s.ctx, s.key(), client.WithLease(id))),
		errorOf(s.Transact(s.ctx, func(tx *client.Tx) error { return tx.Put(s.key(), nil, client.AnyReplica()) })),
	} {
		if !errors.As(err, new(*client.InvalidError)) {
			t.Errorf("invalid call %d: %v", i, err)
		}
	}
	if _, err := s.Grant(s.ctx, time.Hour, client.WithLease(id)); !errors.Is(err, client.ErrLeaseExists) {
		t.Errorf("a grant of an ID in use: %v", err)
	}
	if err := s.Revoke(s.ctx, id); err != nil {
		t.Fatal(err)
	}
	var keysErr error
	for _, keysErr = range s.LeaseKeys(s.ctx, id) {
	}
	for i, err := range []error{keysErr, errorOf(s.KeepAlive(s.ctx, id)), errorOf(s.TimeToLive(s.ctx, id)), errorOf(s.Put(s.ctx, s.key(), nil, client.WithLease(id)))} {
		if !errors.Is(err, client.ErrLeaseNotFound) {
			t.Errorf("call %d with a lost lease: %v", i, err)
		}
	}
}
