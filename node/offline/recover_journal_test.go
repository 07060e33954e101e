package offline

import (
	"errors"
	"math"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/raftgroup/raftgrouptest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// An acknowledged put is only in the journal of a store that has crashed.
func TestOfflineCommandsSeeTheJournal(t *testing.T) {
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	model, env := openTestStore(t)
	log, err := model.OpenLog(2, 2)
	check(err)
	key, tail, b := shard.UserKey([]byte("k")), &unappliedLog{raftgrouptest.NewTail(log, 1), 1}, model.NewBatch()
	tail.appendCommands(shard.Command{Kind: shard.KindPut, Op: shard.OpID{Session: 1, Sequence: 1}, Key: key, Value: []byte("v")})
	check(tail.Stage(b, 10), model.Commit(b))
	entries, err := log.Entries(11, 12, math.MaxUint64)
	check(err)

	fs := vfs.NewCrashableMem()
	e, err := storage.Open(storage.Config{Dir: "store", FS: fs})
	check(err)
	defer e.Close()
	b = e.NewBatch()
	b.PutIdentity(storage.Identity{Cluster: shard.ClusterID{1}, Node: 2, Incarnation: 1})
	b.PutInitialReplica(2, new(stateOf(t, model, 2)))
	check(e.Commit(b))
	log, err = e.OpenLog(2, 2)
	check(err)
	b, journal := e.NewBatch(), storage.NewJournal(e, 0, 1<<20)
	journal.Append(b, log, entries)
	waitDurable(t, func(done func()) error { return e.CommitSync(b, 0, done) })
	if journal.Bytes() == 0 {
		t.Fatal("the journal is empty")
	}

	recovered := func(e *storage.Engine) error {
		plans, err := PlanRecovery(e, env, []shard.NodeID{1, 3})
		check(err)
		waitDurable(t, func(done func()) error { return Recover(e, plans, done) })
		return ApplyLogs(e)
	}
	for name, run := range map[string]func(*storage.Engine) error{"restore": ApplyLogs, "force": CommitLogs, "recover": recovered} {
		crashed, err := storage.Open(storage.Config{Dir: "store", FS: fs.CrashClone(vfs.CrashCloneCfg{})})
		check(err)
		check(run(crashed))
		v := crashed.NewView()
		if value, _, _, err := v.Get(key, shard.MaxRevision); string(value) != "v" {
			t.Errorf("%s: %q, %v", name, value, err)
		}
		check(v.Close(), crashed.Close())
	}
}
