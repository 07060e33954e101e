package clienttest

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"sync"
	"testing"

	"github.com/kiloraft/kiloraft/client"
)

// expectValue checks the value of a key; "" stands for none.
func (s *suite) expectValue(t *testing.T, key []byte, want string) {
	t.Helper()
	kv, err := s.Get(s.ctx, key)
	if string(kv.Value) != want || (want == "") != errors.Is(err, client.ErrNotFound) {
		t.Errorf("%q has %q, %v; want %q", key, kv.Value, err, want)
	}
}

func (s *suite) newOperation(t *testing.T) client.CallOption {
	t.Helper()
	o, err := s.NewOperation(s.ctx)
	if err != nil {
		t.Fatal(err)
	}
	return client.WithOperation(o)
}

// expectFailedAdd checks that err names the add to a key.
func expectFailedAdd(t *testing.T, err error, key []byte, overflow bool) {
	t.Helper()
	e, ok := errors.AsType[*client.CounterError](err)
	if !ok || !bytes.Equal(e.Key, key) || e.Overflow != overflow || errors.Is(err, client.ErrUndetermined) {
		t.Errorf("%v; want a failed add to %q, overflow: %v", err, key, overflow)
	}
}

func adds(t *testing.T, s *suite) {
	key, once := s.key("n"), s.newOperation(t)
	sum, first, err := s.Add(s.ctx, key, -2, once)
	if kv, _ := s.Get(s.ctx, key); err != nil || sum != -2 || string(kv.Value) != "-2" || kv.Revision != first {
		t.Fatalf("%d at %d, %v; then %+v", sum, first, err, kv)
	}
	s.put(t, key, []byte("007\n"))
	if sum, _, err := s.Add(s.ctx, key, 1); err != nil || sum != 8 {
		t.Errorf("%d, %v", sum, err)
	}
	if sum, again, err := s.Add(s.ctx, key, -2, once); err != nil || sum != -2 || again != first {
		t.Errorf("repeated: %d at %d, %v; first at %d", sum, again, err, first)
	}
	failing := s.newOperation(t)
	_, _, err = s.Add(s.ctx, key, math.MaxInt64, failing)
	expectFailedAdd(t, err, key, true)
	s.expectValue(t, key, "8")
	s.put(t, key, nil)
	_, _, err = s.Add(s.ctx, key, 1)
	expectFailedAdd(t, err, key, false)
	s.put(t, key, []byte("0"))
	_, _, err = s.Add(s.ctx, key, math.MaxInt64, failing)
	expectFailedAdd(t, err, key, true)
	s.expectValue(t, key, "0")

	lease := s.grant(t)
	if _, _, err := s.Add(s.ctx, key, 1, client.WithLease(lease)); err != nil {
		t.Errorf("an add with a lease: %v", err)
	}
	if kv, err := s.Get(s.ctx, key); err != nil || kv.Lease != 0 {
		t.Errorf("a key that existed has got the lease of an add: %+v, %v", kv, err)
	}
	if _, err := s.Put(s.ctx, key, []byte("1"), client.WithLease(lease)); err != nil {
		t.Fatal(err)
	}
	if sum, _, err := s.Add(s.ctx, key, 1); err != nil || sum != 2 {
		t.Errorf("%d, %v", sum, err)
	}
	if err := s.Revoke(s.ctx, lease); err != nil {
		t.Fatal(err)
	}
	s.expectValue(t, key, "")
}

// concurrentAdds adds to two counters in different shards, in either order. Each sum is returned once.
func concurrentAdds(t *testing.T, s *suite) {
	const workers, rounds = 6, 5
	a, b := s.spreadKey(0, 4), s.spreadKey(3, 4)
	sums := make([]int64, workers*rounds)
	var group sync.WaitGroup
	for w := range workers {
		group.Go(func() {
			ops := []client.BatchOp{client.AddOp(a, 1), client.AddOp(b, 1)}
			if w%2 == 1 {
				slices.Reverse(ops)
			}
			for i := range rounds {
				res, err := s.Batch(s.ctx, client.BatchRequest{Then: ops})
				if err != nil || res.Results[0].Sum != res.Results[1].Sum {
					t.Errorf("%+v, %v", res, err)
					return
				}
				sums[w*rounds+i] = res.Results[0].Sum
			}
		})
	}
	group.Wait()
	slices.Sort(sums)
	for i, sum := range sums {
		if sum != int64(i+1) {
			t.Fatalf("sums: %v", sums)
		}
	}
}

// addsInBatches has adds fail in the shard that decides and in another one, in a small and in a large batch.
func addsInBatches(t *testing.T, s *suite) {
	near, far, other, doomed := s.spreadKey(0, 4), s.spreadKey(3, 4), s.spreadKey(2, 4), s.key("doomed")
	deletes := []client.BatchOp{client.DeleteRangeOp(s.prefix, s.end()), client.DeleteAllOp(s.prefix, s.end())}
	for _, deleteOp := range deletes {
		list := []client.BatchOp{client.GetOp(far), client.AddOp(near, 1), client.PutOp(other, []byte("new")), deleteOp,
			client.AddOp(far, 2), client.GetOp(far)}
		s.put(t, other, []byte("old"))
		s.put(t, doomed, []byte("old"))
		var failing client.CallOption
		for _, bad := range [][][]byte{{near, far}, {near}, {far}} {
			s.put(t, near, []byte("1"))
			s.put(t, far, []byte("10"))
			for _, key := range bad {
				s.put(t, key, []byte("text"))
			}
			failing = s.newOperation(t)
			_, err := s.Batch(s.ctx, client.BatchRequest{Then: list}, failing)
			expectFailedAdd(t, err, bad[0], false)
		}
		s.put(t, far, []byte("10"))
		_, err := s.Batch(s.ctx, client.BatchRequest{Then: list}, failing)
		expectFailedAdd(t, err, far, false)
		for key, want := range map[*[]byte]string{&near: "1", &far: "10", &other: "old", &doomed: "old"} {
			s.expectValue(t, *key, want)
		}

		once := s.newOperation(t)
		for range 2 {
			res, err := s.Batch(s.ctx, client.BatchRequest{Compares: []client.Compare{{Key: far, If: client.IfAbsent()}},
				Then: []client.BatchOp{client.AddOp(other, 1)}, Else: list}, once)
			if err != nil {
				t.Fatal(err)
			}
			r := res.Results
			if r[1].Sum != 2 || r[4].Sum != 12 || string(r[0].Value) != "10" || string(r[5].Value) != "12" ||
				r[4].Revision != res.Revision || r[5].Revision != res.Revision {
				t.Errorf("%+v", res)
			}
			s.expectValue(t, near, "2")
			s.expectValue(t, doomed, "")
			s.put(t, far, []byte("100"))
		}
	}
}
