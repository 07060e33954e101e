package clienttest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// expectValues checks the values of a prefix, in the order of their keys.
func (s *suite) expectValues(t *testing.T, prefix []byte, want string) {
	t.Helper()
	var values []string
	for _, kv := range collectAll(t, s.Scan(s.ctx, client.ScanOptions{Start: prefix, End: client.PrefixEnd(prefix)})) {
		values = append(values, string(kv.Value))
	}
	if got := strings.Join(values, " "); got != want {
		t.Errorf("%q has %q; want %q", prefix, got, want)
	}
}

func (s *suite) append(t *testing.T, prefix []byte, value string, opts ...client.CallOption) []byte {
	t.Helper()
	key, _, err := s.Append(s.ctx, prefix, nil, []byte(value), opts...)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func expectInvalid(t *testing.T, err error, part string) {
	t.Helper()
	if !errors.As(err, new(*client.InvalidError)) || !strings.Contains(err.Error(), part) {
		t.Errorf("%v; want an InvalidError with %q", err, part)
	}
}

func appends(t *testing.T, s *suite) {
	prefix, once := s.key("o/"), s.newOperation(t)
	key, revision, err := s.Append(s.ctx, prefix, []byte("/x"), []byte("a"), once)
	if want := fmt.Sprintf("%s%019d-00000/x", prefix, revision); err != nil || string(key) != want {
		t.Fatalf("%q, %v; want %q", key, err, want)
	}
	s.expectValue(t, key, "a")
	lease := s.grant(t)
	s.append(t, prefix, "leased", client.WithLease(lease))
	s.append(t, prefix, "b", client.WithTTL(time.Hour))
	if again, at, err := s.Append(s.ctx, prefix, []byte("/x"), []byte("a"), once); err != nil ||
		!bytes.Equal(again, key) || at != revision {
		t.Errorf("repeated: %q at %d, %v", again, at, err)
	}
	s.expectValues(t, prefix, "a leased b")
	if err := s.Revoke(s.ctx, lease); err != nil {
		t.Fatal(err)
	}
	if _, _, err := s.Append(s.ctx, prefix, nil, nil, client.WithLease(lease)); !errors.Is(err, client.ErrLeaseNotFound) {
		t.Errorf("with a lease that has ended: %v", err)
	}
	longest := make([]byte, s.keyBytesMax-len(prefix)-shard.StampBytes)
	if key, _, err = s.Append(s.ctx, prefix, longest, []byte("c")); err != nil || len(key) != s.keyBytesMax {
		t.Errorf("a key of %d bytes, %v", len(key), err)
	}
	_, _, err = s.Append(s.ctx, prefix, append(longest, 0), nil)
	expectInvalid(t, err, "with its prefix, stamp and suffix")
	s.expectValues(t, prefix, "a b c")
}

func appendsInBatches(t *testing.T, s *suite) {
	near, far := s.key("o/"), append([]byte{0xfe}, s.key("o/")...)
	end := client.PrefixEnd(near)
	for _, replace := range []client.BatchOp{client.DeleteRangeOp(near, end), client.DeleteAllOp(near, end)} {
		s.append(t, near, "old")
		ops := []client.BatchOp{replace, client.AppendOp(near, nil, []byte("a")), client.AddOp(s.key("n"), 1),
			client.AppendOp(far, nil, []byte("b")), client.AppendOp(near, nil, []byte("c"))}
		res, err := s.Batch(s.ctx, client.BatchRequest{Then: ops})
		if err != nil {
			t.Fatal(err)
		}
		for position, i := range []int{1, 3, 4} {
			if r := res.Results[i]; r.Revision != res.Revision ||
				!bytes.Equal(r.Key, client.StampedKey(ops[i].Key, res.Revision, position, nil)) {
				t.Errorf("append %d of revision %d has %q at %d", position, res.Revision, r.Key, r.Revision)
			}
			s.expectValue(t, res.Results[i].Key, string(ops[i].Value))
		}
		for _, later := range []client.BatchOp{replace, client.ScanOp(near, end)} {
			_, err = s.Batch(s.ctx, client.BatchRequest{Then: []client.BatchOp{ops[1], later}})
			expectInvalid(t, err, "move the appends to the end")
		}
		s.expectValues(t, near, "a c")
	}
	res, err := s.Batch(s.ctx, client.BatchRequest{Compares: []client.Compare{{Key: s.key("n"), If: client.IfAbsent()}},
		Then: []client.BatchOp{client.AppendOp(near, nil, []byte("then"))},
		Else: []client.BatchOp{client.AppendOp(near, nil, []byte("else"))}})
	if err != nil {
		t.Fatal(err)
	}
	s.expectValue(t, res.Results[0].Key, "else")
	s.expectValues(t, near, "a c else")
}

func appendsInTransactions(t *testing.T, s *suite) {
	queue := s.key("q/")
	all := client.ScanOptions{Start: queue, End: client.PrefixEnd(queue)}
	s.append(t, queue, "a")
	s.append(t, queue, "b")
	second := append(s.append(t, queue, "c"), 0)
	s.append(t, queue, "d")
	revision, err := s.Transact(s.ctx, func(tx *client.Tx) error {
		for range 2 { // it moves the first job to the end
			for kv, err := range tx.Scan(all) {
				_ = errors.Join(err, tx.Delete(kv.Key), tx.Append(queue, nil, kv.Value)) // the commit fails with these
				break
			}
		}
		return tx.ClearRange(queue, second)
	})
	if err != nil {
		t.Fatal(err)
	}
	s.expectValue(t, client.StampedKey(queue, revision, 1, nil), "b")
	for name, reach := range map[string]func(*client.Tx){
		"scan":  func(tx *client.Tx) { _, _ = tx.DeleteRange(all.Start, all.End) },
		"clear": func(tx *client.Tx) { _ = tx.ClearRange(all.Start, all.End) },
		"reverse scan": func(tx *client.Tx) {
			drain(tx, client.ScanOptions{Start: queue, End: all.End, Reverse: true, Limit: 1})
		},
	} {
		_, err := s.Transact(s.ctx, func(tx *client.Tx) error {
			_ = tx.Append(queue, nil, []byte(name))
			reach(tx)
			return nil
		})
		expectInvalid(t, err, "reaches the key of an append")
	}
	s.expectValues(t, queue, "d a b")
	_, err = s.Transact(s.ctx, func(tx *client.Tx) error { // a scan does not see what is written during it
		for kv, err := range tx.Scan(all) {
			_ = errors.Join(err, tx.Append(queue, nil, bytes.ToUpper(kv.Value)))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	s.expectValues(t, queue, "d a b D A B")
	_, err = s.Transact(s.ctx, func(tx *client.Tx) error {
		return errors.Join(tx.ClearRange(all.Start, all.End), tx.Put(s.key("q/name"), []byte("n")),
			tx.Append(queue, nil, []byte("only")))
	})
	if err != nil {
		t.Fatal(err)
	}
	s.expectValues(t, queue, "only n")
}

func drain(tx *client.Tx, o client.ScanOptions) {
	for range tx.Scan(o) { // the commit returns its error
	}
}

// Half of the writers add to a counter in another shard, so their appends wait in parts.
func outboxHasNoGap(t *testing.T, s *suite) {
	const writers, events = 6, 20
	outbox, finished := s.key("o/"), make(chan struct{})
	var group sync.WaitGroup
	for w := range writers {
		group.Go(func() {
			for i := range events {
				_, err := s.Transact(s.ctx, func(tx *client.Tx) error {
					if tx.SetMaxAttempts(1); w%2 == 0 {
						_ = tx.Add(append([]byte{byte(0x80 + 20*w)}, s.key("n")...), 1)
					}
					return tx.Append(outbox, nil, fmt.Append(nil, w, i))
				})
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	go func() { group.Wait(); close(finished) }()
	var seen []string
	for cursor, last := outbox, false; !last; {
		select {
		case <-finished:
			last = true
		default:
		}
		for _, kv := range collectAll(t, s.Scan(s.ctx, client.ScanOptions{Start: cursor, End: client.PrefixEnd(outbox)})) {
			seen, cursor = append(seen, string(kv.Value)), append(kv.Key, 0)
		}
		if _, err := s.DeleteRange(s.ctx, outbox, cursor); err != nil {
			t.Error(err)
		}
	}
	slices.Sort(seen)
	if n := len(seen); n != writers*events || len(slices.Compact(seen)) != n {
		t.Errorf("the reader has got %d of %d events: %q", n, writers*events, seen)
	}
}
