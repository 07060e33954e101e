package offline

import (
	"encoding/binary"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/node/incarnation"
	"github.com/kiloraft/kiloraft/node/internal/storetest"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/raftgroup/raftgrouptest"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/replica/revision"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/storage"
)

func newReplicas(roles ...shard.Role) (rs []shard.Replica) {
	for i, role := range roles {
		rs = append(rs, shard.Replica{ID: shard.ReplicaID(i + 1), Node: shard.NodeID(i + 1), Role: role})
	}
	return rs
}

// openTestStore returns the store of node 2. It has replica 2 of the meta shard and of a user
// shard, which have three replicas each.
func openTestStore(t *testing.T) (*storage.Engine, *prod.Env) {
	e, env := storetest.Open(t)
	waitDurable(t, func(done func()) error {
		return join.Bootstrap(e, env, "127.0.0.1:1", join.InitOptions{Shards: 1}, func(storage.Identity) { done() })
	})
	b := e.NewBatch()
	b.PutUnversioned(revision.RecordKey(), revision.InitialRecord().Encode())
	b.PutIdentity(storage.Identity{Cluster: shard.ClusterID{1}, Node: 2, Incarnation: 1})
	for _, id := range []shard.ID{1, 2} {
		state := stateOf(t, e, id)
		state.Descriptor.Replicas = newReplicas(shard.Voter, shard.Voter, shard.Voter)
		state.Descriptor.NextReplica = 4
		state.LastRevision = shard.Revision(id) * 1000
		b.PutInitialReplica(2, &state)
	}
	waitDurable(t, func(done func()) error { return e.CommitSync(b, 0, done) })
	return e, env
}

func stateOf(t *testing.T, e *storage.Engine, id shard.ID) storage.ReplicaState {
	t.Helper()
	state, _, err := e.ReplicaState(id)
	if err != nil {
		t.Fatal(err)
	}
	return state
}

func waitDurable(t *testing.T, commit func(done func()) error) {
	t.Helper()
	done := make(chan struct{})
	if err := commit(func() { close(done) }); err != nil {
		t.Fatal(err)
	}
	<-done
}

// TestRecover plans a recovery, which changes nothing, and carries it out. Then every shard has
// one voter with a new ID. Its epoch and the next replica ID are far above the old ones, and the
// meta shard allocates no revision and no ID again.
func TestRecover(t *testing.T) {
	e, env := openTestStore(t)
	if _, err := PlanRecovery(e, env, []shard.NodeID{1, 2}); !errors.As(err, new(*shard.InvalidError)) {
		t.Errorf("with the store's own node among the lost ones: %v", err)
	}
	plans, err := PlanRecovery(e, env, []shard.NodeID{1})
	if err != nil || len(plans) != 2 {
		t.Fatalf("%+v, %v", plans, err)
	}
	if p := plans[0]; !p.MajorityRemains || len(p.Lost) != 1 || len(p.Others) != 1 || p.Others[0].Node != 3 {
		t.Errorf("%+v", p)
	}
	before, _, _ := e.ReplicaState(2)
	again, err := PlanRecovery(e, env, []shard.NodeID{1, 3})
	if err != nil || again[1].MajorityRemains || len(again[1].Lost) != 2 || again[1].LastRevision != 2000 || again[1].New == plans[1].New {
		t.Fatalf("%+v, %v", again, err)
	}
	// Two recoveries of one shard by mistake: the store of the one that is removed is set aside, even
	// if the shard has got more replicas since.
	if lower, higher := min(plans[1].New, again[1].New), max(plans[1].New, again[1].New); !(lower + 1000).RecoveredBefore(higher) {
		t.Errorf("replica %d does not show that a recovery with replica %d has removed it", lower, higher)
	}
	if now, _, _ := e.ReplicaState(2); now.Descriptor.NextReplica != before.Descriptor.NextReplica {
		t.Fatal("the plan has changed the store")
	}
	waitDurable(t, func(done func()) error { return Recover(e, again, done) })
	if id, _, err := e.Identity(); err != nil || id.Incarnation < incarnation.Jump {
		t.Errorf("nodes that have seen later starts would refuse %+v, %v", id, err)
	}
	for i, p := range again {
		state := stateOf(t, e, p.Before.ID)
		d := state.Descriptor
		if len(d.Replicas) != 1 || d.Replicas[0] != (shard.Replica{ID: p.New, Node: 2, Role: shard.Voter}) || d.NextReplica != p.New+1 ||
			p.New < 4+shard.RecoveryJump || d.Epoch.ConfVersion < p.Before.Epoch.ConfVersion+shard.RecoveryJump || d.Epoch.Version != p.Before.Epoch.Version {
			t.Errorf("shard %d: %+v", i+1, d)
		}
		for _, id := range []shard.ReplicaID{1, 2, 3, 4, 1000} {
			if !d.WasRemoved(id) {
				t.Errorf("replica %d of shard %d does not count as removed", id, p.Before.ID)
			}
		}
		if tombstone, ok, err := e.Tombstone(p.Before.ID); !ok || err != nil || tombstone.NextReplica != p.New {
			t.Errorf("tombstone %+v, %v, %v", tombstone, ok, err)
		}
		if _, err := e.OpenLog(p.Before.ID, p.New); err != nil {
			t.Error(err)
		}
	}
	v := e.NewView()
	defer v.Close()
	value, _, _, _ := v.Get(revision.RecordKey(), shard.MaxRevision)
	if record, err := revision.DecodeRecord(value); err != nil || record.Bound != 2000+recoveredRevisions || record.Compacted != record.Bound {
		t.Errorf("%+v, %v", record, err)
	}
	for key, want := range map[string]uint64{"\x01id/node": 1001, "\x01id/shard": 100_002} {
		value, _, _, err := v.Get([]byte(key), shard.MaxRevision)
		if err != nil || len(value) != 8 || binary.BigEndian.Uint64(value) != want {
			t.Errorf("%q is %x, want %d; %v", key, value, want, err)
		}
	}
	replicas, err := e.Replicas()
	if err != nil || len(replicas) != 2 || replicas[0].Replica != again[0].New {
		t.Errorf("%+v, %v", replicas, err)
	}
}

func TestRecoveryNamesAReplicaThatDiffers(t *testing.T) {
	e, env := openTestStore(t)
	var spans quarantine.Set
	spans.Put(shard.UserSpan(), quarantine.Outvoted)
	b := e.NewBatch()
	b.PutQuarantine(spans.Encode())
	waitDurable(t, func(done func()) error { return e.CommitSync(b, 0, done) })
	if plans, err := PlanRecovery(e, env, []shard.NodeID{1, 3}); err != nil || plans[0].Differs || !plans[1].Differs {
		t.Errorf("%+v, %v", plans, err)
	}
}

func TestSingleNodeThatAcceptsALossUsesNoRevisionAgain(t *testing.T) {
	e, _ := openTestStore(t)
	accept := func() revision.Record {
		waitDurable(t, func(done func()) error { return AcceptLoss(e, func(storage.Identity) { done() }) })
		v := e.NewView()
		defer v.Close()
		value, _, _, _ := v.Get(revision.RecordKey(), shard.MaxRevision)
		record, err := revision.DecodeRecord(value)
		if err != nil {
			t.Fatal(err)
		}
		return record
	}
	if record := accept(); record != revision.InitialRecord() {
		t.Errorf("one of three replicas has changed its record to %+v", record)
	}
	meta := stateOf(t, e, shard.MetaID)
	meta.Descriptor.Replicas = meta.Descriptor.Replicas[1:2]
	b := e.NewBatch()
	b.PutReplicaState(shard.MetaID, &meta)
	waitDurable(t, func(done func()) error { return e.CommitSync(b, 0, done) })
	if record := accept(); record.Bound < recoveredRevisions || record.Compacted != record.Bound {
		t.Errorf("%+v", record)
	}
}

func attempt(counter uint64) shard.AttemptID {
	return shard.AttemptID{Counter: counter, Node: 3, Incarnation: 1}
}

// newPart returns a part of an attempt, with a put. Key a is the anchor.
func newPart(counter uint64, key string) *shard.Part {
	return shard.NewPart(&shard.Command{Kind: shard.KindPrepare, Then: []shard.BatchOp{{Kind: shard.KindPut, Key: []byte(key), Value: []byte("v")}},
		Transaction: &shard.Transaction{Attempt: attempt(counter), Age: attempt(counter), Anchor: []byte("\x02a"), Op: shard.OpID{Session: 1, Sequence: counter}}}, 1900, true)
}

// A recovery keeps what the replica has of transactions: others may have been told of its decisions and of its
// fence, and its parts still wait for the outcome.
func TestRecoveryKeepsTransactions(t *testing.T) {
	e, env := openTestStore(t)
	before := stateOf(t, e, 2)
	part := newPart(7, "\x02k")
	decision := &shard.Decision{Attempt: attempt(8), Revision: 1950, Held: true, Parts: [][]byte{[]byte("\x02z")}}
	before.Parts, before.Decisions, before.Fence = []*shard.Part{part}, []*shard.Decision{decision}, attempt(6)
	b := e.NewBatch()
	b.PutPart(2, part)
	b.PutDecision(2, decision)
	b.PutReplicaState(2, &before)
	waitDurable(t, func(done func()) error { return e.CommitSync(b, 0, done) })
	plans, err := PlanRecovery(e, env, []shard.NodeID{1, 3})
	if err != nil {
		t.Fatal(err)
	}
	waitDurable(t, func(done func()) error { return Recover(e, plans, done) })
	after, _, err := e.ReplicaState(2)
	if err != nil || after.Descriptor.Epoch == before.Descriptor.Epoch {
		t.Fatalf("%+v, %v", after, err)
	}
	after.Descriptor = before.Descriptor
	if !reflect.DeepEqual(after, before) {
		t.Errorf("recovered %+v, want %+v", after, before)
	}
}

// unappliedLog writes entries after the applied index of a log.
type unappliedLog struct {
	*raftgrouptest.Tail
	version uint64
}

// appendCommands adds an entry with commands for epoch version w.version.
func (w *unappliedLog) appendCommands(cs ...shard.Command) {
	var ops [][]byte
	for i := range cs {
		ops = append(ops, shard.AppendCommand(machine.AppendHeader(nil, machine.Header{Revision: 5000, EpochVersion: w.version}), &cs[i]))
	}
	w.Operations(ops...)
}

// TestRecoveryRefusesAnUnappliedSplit recovers from replicas with unapplied entries. The recovery
// is refused if one of them may be a valid split, because the child would be lost. A split that
// the state machine will refuse does not matter.
func TestRecoveryRefusesAnUnappliedSplit(t *testing.T) {
	put := shard.Command{Kind: shard.KindPut, Op: shard.OpID{Session: 1, Sequence: 1}, Key: shard.UserKey([]byte("k")), Value: []byte("v")}
	split := func(conf uint64, key string, child shard.ID) shard.Command {
		return shard.Command{Kind: shard.KindSplit, Key: shard.UserKey([]byte(key)), ConfVersion: conf, Child: child}
	}
	learner := func(conf uint64) *shard.MembershipChange {
		return &shard.MembershipChange{Shard: 2, Epoch: shard.Epoch{Version: 1, ConfVersion: conf}, Changes: []shard.Change{{Kind: shard.AddLearner, Replica: 4, Node: 4}}}
	}
	for _, c := range []struct {
		name   string
		write  func(w *unappliedLog)
		commit uint64
		index  uint64 // of the split that is found; 0: none is found
		says   string
	}{
		{name: "no entries", write: func(*unappliedLog) {}},
		{name: "a leader's first entry and writes", write: func(w *unappliedLog) {
			w.Operations()
			w.appendCommands(put, put)
			w.Membership(learner(1))
		}},
		{name: "a split", write: func(w *unappliedLog) {
			w.appendCommands(put)
			w.appendCommands(put, split(1, "m", 9), put)
			w.appendCommands(put)
		}, index: 12, says: "version 2 or higher"},
		{name: "two splits", write: func(w *unappliedLog) {
			w.appendCommands(split(1, "m", 9))
			w.version = 2
			w.appendCommands(split(1, "c", 10))
		}, index: 11, says: "creates shard 9"},
		{name: "two splits for the same epoch, one of which will be refused", write: func(w *unappliedLog) { w.appendCommands(split(1, "m", 9)); w.appendCommands(split(1, "c", 9)) }, index: 11},
		{name: "a split that is known to be committed", write: func(w *unappliedLog) { w.appendCommands(put); w.appendCommands(split(1, "m", 9)) },
			commit: 12, index: 12, says: "start this node"},
		{name: "a split after the commit index", write: func(w *unappliedLog) { w.appendCommands(put); w.appendCommands(split(1, "m", 9)) },
			commit: 11, index: 12, says: "version 2 or higher"},
		{name: "a split after a membership change", write: func(w *unappliedLog) {
			w.Membership(learner(1))
			w.appendCommands(split(2, "m", 9))
		}, index: 12, says: "splits it and creates shard"},
		{name: "a split with a stale epoch after a membership change", write: func(w *unappliedLog) {
			w.Membership(learner(1))
			w.appendCommands(split(1, "m", 9))
		}},
		{name: "a split after a membership change that will be refused", write: func(w *unappliedLog) {
			w.Membership(learner(5))
			w.appendCommands(split(1, "m", 9))
		}, index: 12},
		{name: "a split for an earlier version", write: func(w *unappliedLog) { w.version = 0; w.appendCommands(split(1, "m", 9)) }},
		{name: "a split at the start of the shard", write: func(w *unappliedLog) { w.appendCommands(split(1, "", 9)) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			e, env := openTestStore(t)
			log, err := e.OpenLog(2, 2)
			if err != nil {
				t.Fatal(err)
			}
			w := &unappliedLog{raftgrouptest.NewTail(log, 2), 1}
			c.write(w)
			b := e.NewBatch()
			if err := w.Stage(b, max(10, c.commit)); err != nil {
				t.Fatal(err)
			}
			waitDurable(t, func(done func()) error { return e.CommitSync(b, 0, done) })
			plans, err := PlanRecovery(e, env, []shard.NodeID{1, 3})
			if err != nil || len(plans) != 2 || plans[0].UnappliedSplit != nil {
				t.Fatalf("%+v, %v", plans, err)
			}
			p := plans[1]
			if c.index == 0 {
				if p.UnappliedSplit != nil || p.Refusal() != nil {
					t.Fatalf("found %+v", p.UnappliedSplit)
				}
				waitDurable(t, func(done func()) error { return Recover(e, plans, done) })
				return
			}
			if p.UnappliedSplit == nil || p.UnappliedSplit.Index != c.index || p.UnappliedSplit.Child != 9 {
				t.Fatalf("found %+v, want the split in entry %d", p.UnappliedSplit, c.index)
			}
			err = Recover(e, plans, func() { t.Error("the recovery was carried out") })
			if err == nil || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%v, want %q", err, c.says)
			}
			for _, p := range plans {
				if state, _, err := e.ReplicaState(p.Before.ID); err != nil || state.Descriptor.Epoch != p.Before.Epoch || state.Descriptor.NextReplica != p.Before.NextReplica {
					t.Errorf("changed to %+v, %v", state, err)
				}
			}
		})
	}
}

func TestRecoveryRefusesARestoringReplica(t *testing.T) {
	begin := shard.Command{Kind: shard.KindBeginRestore, Restore: 7, Revision: 1000, Key: shard.UserSpan().Start}
	end := shard.Command{Kind: shard.KindEndRestore, Restore: 7, Key: begin.Key}
	restore := shard.Restore{ID: 7, Threshold: 1000}
	for _, c := range []struct {
		name    string
		restore shard.Restore
		last    shard.Revision
		log     []shard.Command
		refused bool
	}{
		{name: "restoring", restore: restore, last: shard.InitialRevision, refused: true},
		{name: "the begin is in the log", last: shard.InitialRevision, log: []shard.Command{begin}, refused: true},
		{name: "the end is in the log, and a late begin", restore: restore, last: shard.InitialRevision, log: []shard.Command{end, begin}},
		{name: "a begin that will be refused", last: 50, log: []shard.Command{begin}},
		{name: "restored", restore: restore, last: 1001},
	} {
		t.Run(c.name, func(t *testing.T) {
			e, env := openTestStore(t)
			log, err := e.OpenLog(2, 2)
			if err != nil {
				t.Fatal(err)
			}
			w, state, b := &unappliedLog{raftgrouptest.NewTail(log, 2), 1}, stateOf(t, e, 2), e.NewBatch()
			w.appendCommands(c.log...)
			state.Restore, state.LastRevision = c.restore, c.last
			b.PutReplicaState(2, &state)
			if err := w.Stage(b, 10); err != nil {
				t.Fatal(err)
			}
			waitDurable(t, func(done func()) error { return e.CommitSync(b, 0, done) })
			plans, err := PlanRecovery(e, env, []shard.NodeID{1, 3})
			if err != nil {
				t.Fatal(err)
			}
			if err := plans[1].Refusal(); (err != nil) != c.refused {
				t.Errorf("the refusal is %v", err)
			}
		})
	}
}

// TestApplyLogsEndsParts: a transaction was acknowledged when it was decided, and its other values are still in
// a part.
func TestApplyLogsEndsParts(t *testing.T) {
	e, _ := openTestStore(t)
	parent := stateOf(t, e, 2)
	child := parent
	child.Descriptor = parent.Descriptor.Clone()
	child.Descriptor.ID, child.Descriptor.Span.Start, parent.Descriptor.Span.End = 3, []byte("\x02m"), []byte("\x02m")
	b := e.NewBatch()
	for counter, key := range map[uint64]string{7: "\x02p", 8: "\x02q"} { // only the first one is decided
		p := newPart(counter, key)
		child.Parts = child.WithPart(p)
		b.PutPart(3, p)
	}
	d := &shard.Decision{Attempt: attempt(7), Revision: 5000, Held: true, Parts: [][]byte{[]byte("\x02p")}}
	parent.Decisions = []*shard.Decision{d}
	b.PutDecision(2, d)
	b.PutReplicaState(2, &parent)
	b.PutInitialReplica(2, &child)
	waitDurable(t, func(done func()) error { return e.CommitSync(b, 0, done) })
	for range 2 { // the second time there is nothing to do
		if err := ApplyLogs(e); err != nil {
			t.Fatal(err)
		}
		v := e.NewView()
		for key, want := range map[string]shard.Revision{"\x02p": 5000, "\x02q": 0} {
			if value, rev, _, err := v.Get([]byte(key), shard.MaxRevision); err != nil || rev != want {
				t.Errorf("%q: %q at revision %d, %v", key, value, rev, err)
			}
		}
		v.Close()
		if state, _, err := e.ReplicaState(3); err != nil || len(state.Parts) != 1 {
			t.Errorf("%+v, %v", state, err)
		}
	}
}

// TestApplyLogs: a write that was acknowledged may only be in the log of a replica that was set
// aside.
func TestApplyLogs(t *testing.T) {
	e, _ := openTestStore(t)
	log, err := e.OpenLog(2, 2)
	if err != nil {
		t.Fatal(err)
	}
	key := shard.UserKey([]byte("k"))
	put := shard.Command{Kind: shard.KindPut, Op: shard.OpID{Session: 1, Sequence: 1}, Key: key, Value: []byte("v")}
	w := &unappliedLog{raftgrouptest.NewTail(log, 2), 1}
	w.Membership(&shard.MembershipChange{Shard: 2, Epoch: shard.Epoch{Version: 1, ConfVersion: 1}, Changes: []shard.Change{{Kind: shard.AddLearner, Replica: 4, Node: 4}}})
	w.appendCommands(put, put) // the second one is refused: its revision is stale
	b := e.NewBatch()
	b.PutCountRecord(2, []byte{1, 2}, []byte("without the key"))
	if err := w.Stage(b, 10); err != nil {
		t.Fatal(err)
	}
	waitDurable(t, func(done func()) error { return e.CommitSync(b, 0, done) })
	for range 2 { // the second time there is nothing to do
		if err := ApplyLogs(e); err != nil {
			t.Fatal(err)
		}
		v := e.NewView()
		value, rev, _, err := v.Get(key, shard.MaxRevision)
		if err != nil || string(value) != "v" || rev != 5000 {
			t.Errorf("%q at revision %d, %v", value, rev, err)
		}
		v.Close()
		if err := e.CountRecords(2, func(_, _ []byte) error { return errors.New("an old count is left") }); err != nil {
			t.Error(err)
		}
		if state, _, _ := e.ReplicaState(2); state.Applied != 12 || state.Descriptor.NextReplica != 5 {
			t.Errorf("%+v", state)
		}
	}
}
