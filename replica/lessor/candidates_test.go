package lessor

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// grantAny grants a lease whose ID the lessor chooses.
func (w *world) grantAny() shard.LeaseID {
	op := shard.OpID{Session: 1, Sequence: uint64(w.Stats().Granted) + 1}
	a := w.serve(shard.Command{Kind: shard.KindGrant, Op: op, Leases: &shard.LeaseRequest{TTL: time.Hour}})
	return a.Leases[0].ID
}

// name asks as the leader of a put does, and reports whether its node may remember the answer.
func (w *world) name(id shard.LeaseID, key string) (mayRemember bool) {
	q := &shard.LeaseRequest{Keys: []shard.LeasedKey{{Lease: id, Key: shard.UserKey([]byte(key))}}}
	return len(w.serve(shard.Command{Kind: shard.KindAttaching, Leases: q}).Leases) == 0
}

// store applies a put.
func (w *world) store(id shard.LeaseID, key string) {
	k := shard.LeasedKey{Lease: id, Key: shard.UserKey([]byte(key))}
	w.keys = slices.DeleteFunc(w.keys, func(old shard.LeasedKey) bool { return string(old.Key) == string(k.Key) })
	w.keys = append(w.keys, k)
	slices.SortFunc(w.keys, shard.LeasedKey.Compare)
}

func (w *world) putAll(id shard.LeaseID, keys ...string) {
	for _, key := range keys {
		w.name(id, key)
		w.store(id, key)
	}
}

func (w *world) listKeys(id shard.LeaseID) (keys []string, err error) {
	a := w.ask(shard.KindLeaseKeys, id)
	w.Advance(time.Second)
	for _, k := range a.Keys {
		keys = append(keys, string(k.Key[1:]))
	}
	return keys, a.err
}

func TestOnlyTheCandidatesOfASmallLeaseAreRead(t *testing.T) {
	w := newWorld(0)
	id, other := w.grantAny(), w.grantAny()
	w.putAll(id, "c", "a", "moved")
	w.putAll(other, "moved")
	w.name(id, "refused")
	w.answering.End, w.revision = []byte("\x02s"), 7 // a shard without its keys is lost
	if keys, err := w.listKeys(id); err != nil || !slices.Equal(keys, []string{"a", "c"}) {
		t.Errorf("keys %q, %v", keys, err)
	}
	w.revision = 9
	revoke := w.ask(shard.KindRevoke, id)
	if w.Advance(time.Second); revoke.err != nil || len(w.keys) != 1 || !slices.Equal(w.deletes, []int{2}) {
		t.Errorf("revoke: %v; deletes %v have left %v", revoke.err, w.deletes, w.keys)
	}
	if want := []shard.Revision{7, 7, 7, 7, 9, 9, 9, 9}; w.searches != 0 || !slices.Equal(w.gets, want) {
		t.Errorf("%d searches, and reads at %v", w.searches, w.gets)
	}
	w.ask(shard.KindRevoke, other)
	if w.Advance(time.Second); w.term.candidateBytes != 0 {
		t.Errorf("%d bytes are left", w.term.candidateBytes)
	}
}

// In each case the lease gets a key whose put the lessor has not heard of.
func TestLeaseIsSearchedUnlessAllPutsNameTheirKeys(t *testing.T) {
	for name, prepare := range map[string]func(*world, shard.LeaseID) shard.LeaseID{
		"another leader has answered": func(w *world, id shard.LeaseID) shard.LeaseID {
			w.outage(time.Second)
			return id
		},
		"a question has no keys": func(w *world, id shard.LeaseID) shard.LeaseID {
			w.ask(shard.KindDeadLeases, id)
			return id
		},
		"an append names a range": func(w *world, id shard.LeaseID) shard.LeaseID {
			stamps := shard.StampsAbove(shard.UserKey([]byte("o/")), 1)
			keys := []shard.LeasedKey{{Lease: id, Key: stamps.Start, End: stamps.End}}
			w.serve(shard.Command{Kind: shard.KindAttaching, Leases: &shard.LeaseRequest{Keys: keys}})
			return id
		},
		"a client has chosen the ID": func(w *world, _ shard.LeaseID) shard.LeaseID {
			w.grant(5, time.Hour)
			return 5
		},
		"many keys": func(w *world, id shard.LeaseID) shard.LeaseID {
			for i := range candidatesMax + 1 {
				if mayRemember := w.name(id, fmt.Sprint(i)); mayRemember != (i == candidatesMax) {
					t.Errorf("after key %d a node may remember the lease: %t", i, mayRemember)
				}
			}
			return id
		},
		"many puts of one key": func(w *world, id shard.LeaseID) shard.LeaseID {
			for put := 1; put <= 3; put++ {
				if mayRemember := w.name(id, "a"); mayRemember != (put == 3) {
					t.Errorf("after put %d a node may remember the lease: %t", put, mayRemember)
				}
			}
			return id
		},
		"no memory": func(w *world, id shard.LeaseID) shard.LeaseID {
			for w.term.candidateBytes+shard.KeyBytesMax/2 < candidateBytesMax {
				w.name(w.grantAny(), string(make([]byte, shard.KeyBytesMax/4)))
			}
			w.name(id, string(make([]byte, shard.KeyBytesMax)))
			return id
		},
	} {
		w := newWorld(0)
		id := prepare(w, w.grantAny())
		w.store(id, "unnamed")
		keys, err := w.listKeys(id)
		revoke := w.ask(shard.KindRevoke, id)
		if w.Advance(time.Second); err != nil || len(keys) != 1 || revoke.err != nil || len(w.keys) > 0 {
			t.Errorf("%s: listed %q, %v; the revoke has left %v, %v", name, keys, err, w.keys, revoke.err)
		}
	}
}

func TestCandidateInALostShardKeepsItsLease(t *testing.T) {
	w := newWorld(0)
	id := w.grantAny()
	w.putAll(id, "a", "z")
	w.answering.End = []byte("\x02s")
	if keys, err := w.listKeys(id); err != shard.ErrUnavailable {
		t.Errorf("keys %q, %v", keys, err)
	}
	w.ask(shard.KindRevoke, id)
	if w.Advance(time.Second); len(w.keys) != 2 {
		t.Fatalf("keys during the outage: %v", w.keys)
	}
	w.answering = shard.UserSpan()
	if w.Advance(time.Second); !slices.Equal(w.deletes, []int{2}) || w.Stats().Leases != 0 {
		t.Errorf("deletes %v, %+v", w.deletes, w.Stats())
	}
}

// Their reads succeed, which must not restart the wait of other leases for a lost shard.
func TestCandidatesDoNotProlongTheWaitForALostShard(t *testing.T) {
	w := newWorld(0)
	w.grant(1, time.Hour)
	w.store(1, "a")
	w.answering.End = []byte("\x02s")
	w.ask(shard.KindRevoke, 1)
	for began := w.Now(); w.Now() < began+gapWaitMax+2*time.Second; {
		w.Advance(time.Second)
		id := w.grantAny()
		w.putAll(id, "lock")
		w.ask(shard.KindRevoke, id)
	}
	if w.Advance(tickInterval); len(w.keys) > 0 {
		t.Errorf("keys are left: %v", w.keys)
	}
}

func TestManyLeasesShareASearch(t *testing.T) {
	w := newWorld(0)
	for i := range 2 * candidatesMax {
		w.putAll(w.grantAny(), fmt.Sprint(i))
	}
	if w.Advance(time.Hour + time.Second); len(w.keys) > 0 || w.searches != 1 || len(w.gets) > 0 {
		t.Errorf("%d searches and %d reads have left %d keys", w.searches, len(w.gets), len(w.keys))
	}
}
