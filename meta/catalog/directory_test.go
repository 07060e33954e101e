package catalog

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// entry returns the entry of a shard over the whole user keyspace at epoch version.conf, with
// conf voters, led by replica 1 in term.
func entry(id shard.ID, version, conf, term uint64) router.DirectoryRecord {
	d := shard.Descriptor{ID: id, Span: shard.UserSpan(), Epoch: shard.Epoch{Version: version, ConfVersion: conf}, NextReplica: shard.ReplicaID(conf + 1)}
	for i := uint64(1); i <= conf; i++ {
		d.Replicas = append(d.Replicas, shard.Replica{ID: shard.ReplicaID(i), Node: shard.NodeID(i), Role: shard.Voter})
	}
	return router.DirectoryRecord{Descriptor: d, Leader: shard.LeaderHint{Replica: 1, Node: shard.NodeID(term), Term: term}}
}

func TestUpdateDirectoryMovesForwardOnly(t *testing.T) {
	for _, c := range []struct {
		name               string
		recorded, reported router.DirectoryRecord
		epoch              shard.Epoch
		id                 shard.ID
		term               uint64
		written            bool
	}{
		{name: "newer configuration", recorded: entry(2, 1, 1, 3), reported: entry(2, 1, 2, 3), id: 2, epoch: shard.Epoch{Version: 1, ConfVersion: 2}, term: 3, written: true},
		{name: "newer term", recorded: entry(2, 1, 2, 3), reported: entry(2, 1, 2, 4), id: 2, epoch: shard.Epoch{Version: 1, ConfVersion: 2}, term: 4, written: true},
		{name: "equal", recorded: entry(2, 1, 2, 3), reported: entry(2, 1, 2, 3), id: 2, epoch: shard.Epoch{Version: 1, ConfVersion: 2}, term: 3},
		{name: "older", recorded: entry(2, 2, 2, 3), reported: entry(2, 1, 3, 2), id: 2, epoch: shard.Epoch{Version: 2, ConfVersion: 2}, term: 3},
		{name: "newer epoch in an older term keeps the leader", recorded: entry(2, 1, 1, 5), reported: entry(2, 1, 2, 4), id: 2, epoch: shard.Epoch{Version: 1, ConfVersion: 2}, term: 5, written: true},
		{name: "older epoch in a newer term keeps the descriptor", recorded: entry(2, 1, 2, 4), reported: entry(2, 1, 1, 5), id: 2, epoch: shard.Epoch{Version: 1, ConfVersion: 2}, term: 5, written: true},
		{name: "a shard that follows another", recorded: entry(2, 1, 7, 9), reported: entry(3, 2, 1, 1), id: 3, epoch: shard.Epoch{Version: 2, ConfVersion: 1}, term: 1, written: true},
		{name: "a shard that is gone", recorded: entry(3, 2, 1, 1), reported: entry(2, 1, 7, 9), id: 3, epoch: shard.Epoch{Version: 2, ConfVersion: 1}, term: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newFixture(t)
			key := router.DirectoryKey(c.recorded.Descriptor.Span.Start)
			before := router.AppendDirectoryRecord(nil, &c.recorded)
			h.kv.Put(key, before)
			now, err := h.update(c.reported, nil)
			if err != nil || !bytes.Equal(now, h.kv.Get(key)) {
				t.Fatalf("%x, %v; the record is %x", now, err, h.kv.Get(key))
			}
			e, err := router.DecodeDirectoryRecord(now)
			if err != nil || e.Descriptor.ID != c.id || e.Descriptor.Epoch != c.epoch || e.Leader.Term != c.term {
				t.Fatalf("%+v, %v", e, err)
			}
			if (h.kv.Writes == 1) != c.written || h.kv.Reads != 1 {
				t.Fatalf("%d writes, %d reads", h.kv.Writes, h.kv.Reads)
			}
			if UpToDate(before, c.reported) == c.written || !UpToDate(now, c.reported) {
				t.Fatal("UpToDate disagrees")
			}
			// Again, with the known value: no read, no write.
			if _, err := h.update(c.reported, now); err != nil || h.kv.Commands > 2 {
				t.Fatalf("%v after %d commands", err, h.kv.Commands)
			}
		})
	}
}

func TestUpdateDirectoryInAnyOrder(t *testing.T) {
	es := []router.DirectoryRecord{entry(2, 1, 1, 3), entry(2, 1, 2, 3), entry(2, 1, 2, 5), entry(2, 2, 2, 4), entry(2, 2, 3, 4)}
	want := router.DirectoryRecord{Descriptor: es[4].Descriptor, Leader: es[2].Leader}
	var permute func(rest []router.DirectoryRecord, at *router.DirectoryRecord)
	permute = func(rest []router.DirectoryRecord, at *router.DirectoryRecord) {
		if len(rest) == 0 && !reflect.DeepEqual(*at, want) {
			t.Fatalf("%+v", *at)
		}
		for i := range rest {
			left := append(append([]router.DirectoryRecord(nil), rest[:i]...), rest[i+1:]...)
			next := rest[i]
			if at != nil {
				next, _ = newest(*at, rest[i])
			}
			permute(left, &next)
		}
	}
	permute(es, nil)
}

func TestUpdateDirectoryAfterALostRace(t *testing.T) {
	h := newFixture(t)
	old, between, reported := entry(2, 1, 1, 1), entry(2, 1, 1, 4), entry(2, 1, 3, 2)
	key := router.DirectoryKey(old.Descriptor.Span.Start)
	h.kv.Put(key, router.AppendDirectoryRecord(nil, &between))
	now, err := h.update(reported, router.AppendDirectoryRecord(nil, &old))
	if err != nil || h.kv.Reads != 0 || h.kv.Writes != 2 {
		t.Fatalf("%v after %d reads and %d writes", err, h.kv.Reads, h.kv.Writes)
	}
	e, err := router.DecodeDirectoryRecord(now)
	if err != nil || e.Descriptor.Epoch != reported.Descriptor.Epoch || e.Leader.Term != 4 {
		t.Fatalf("%+v, %v", e, err)
	}
}

func TestUpdateDirectoryGivesUpAfterManyLostRaces(t *testing.T) {
	h := newFixture(t)
	term := uint64(10)
	h.kv.BeforeApply = func(cmd *shard.Command) {
		if cmd.Kind == shard.KindCompareAndPut {
			term++
			e := entry(2, 1, 1, term)
			h.kv.Put(cmd.Key, router.AppendDirectoryRecord(nil, &e))
		}
	}
	if _, err := h.update(entry(2, 1, 2, 1), nil); !errors.Is(err, shard.ErrBusy) {
		t.Fatal(err)
	}
}

func TestUpdateDirectoryNeverOverwritesAMalformedEntry(t *testing.T) {
	h := newFixture(t)
	e := entry(2, 1, 2, 1)
	key := router.DirectoryKey(e.Descriptor.Span.Start)
	foreign := []byte{0xee, 1, 2, 3}
	h.kv.Put(key, foreign)
	if _, err := h.update(e, nil); !errors.Is(err, shard.ErrMalformed) || !bytes.Equal(h.kv.Get(key), foreign) {
		t.Fatalf("%v, record %x", err, h.kv.Get(key))
	}
	if UpToDate(foreign, e) {
		t.Fatal("foreign bytes are up to date")
	}
}

func TestUpdateDirectoryWhenAnswersAreLost(t *testing.T) {
	h := newFixture(t)
	n := 0
	h.kv.Fault = func(cmd *shard.Command) (error, bool) {
		if n++; n < 6 {
			return shard.ErrUndetermined, n%2 == 0
		}
		return nil, true
	}
	e := entry(2, 1, 2, 3)
	now, err := h.update(e, nil)
	if err != nil || !bytes.Equal(now, router.AppendDirectoryRecord(nil, &e)) {
		t.Fatalf("%x, %v", now, err)
	}
}

// TestShardsThatARecoveryHasGivenUp: shard 2 was recovered from a replica that lacked a split at m. The
// shard that this split created gets no record, not even where a later split has created another one.
func TestShardsThatARecoveryHasGivenUp(t *testing.T) {
	h := newFixture(t)
	at := func(e router.DirectoryRecord, start string) router.DirectoryRecord {
		e.Descriptor.Span.Start = shard.UserKey([]byte(start))
		return e
	}
	recovered := entry(2, 1, 1, 1)
	recovered.Descriptor.Epoch.ConfVersion += shard.RecoveryJump
	given := at(entry(9, 5, 1, 7), "m")
	update := func(e router.DirectoryRecord, known []byte, want error) []byte {
		t.Helper()
		value, err := h.update(e, known)
		if !errors.Is(err, want) {
			t.Fatalf("%v, want %v", err, want)
		}
		return value
	}
	update(entry(2, 1, 1, 1), nil, nil)
	early := update(given, nil, nil) // the recovered shard has not reported yet
	update(recovered, nil, nil)
	h.wait(func(done func()) {
		h.RemoveGivenUp(DirectoryRow{DirectoryRecord: given, Value: early}, func(err error) {
			if err != nil || h.kv.Has(router.DirectoryKey(given.Descriptor.Span.Start)) {
				t.Errorf("the record is still there: %v", err)
			}
			done()
		})
	})
	update(given, nil, ErrGivenUp)
	given.Leader.Term++
	update(given, early, ErrGivenUp)

	later := at(recovered, "m")
	later.Descriptor.ID, later.Descriptor.Epoch.Version = 100_002, 2
	h.kv.Put(router.DirectoryKey(given.Descriptor.Span.Start), early)
	update(later, nil, nil)
	update(given, nil, ErrGivenUp)
	update(at(later, "t"), nil, nil)
}
