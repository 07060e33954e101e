package raftgroup

import (
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// The machine may be known to other goroutines as soon as NewMachine has created it. They may ask
// its group for a turn before newGroup returns.
func TestTurnBeforeTheGroupIsComplete(t *testing.T) {
	e := prod.New()
	engine, err := storage.Open(storage.Config{Dir: "store", FS: vfs.NewMem(), MemoryBytes: 32 << 20, Env: e,
		Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { panic(err) }})
	if err != nil {
		t.Fatal(err)
	}
	activateNewest(t, engine)
	b := engine.NewBatch()
	b.PutInitialReplica(1, &storage.ReplicaState{Applied: 10, AppliedTerm: 1, Descriptor: shard.Descriptor{
		ID: 5, Span: testSpan(5), Epoch: shard.Epoch{Version: 1, ConfVersion: 1}, NextReplica: 2,
		Replicas: []shard.Replica{{ID: 1, Node: 1, Role: shard.Voter}}}})
	if err := engine.Commit(b); err != nil {
		t.Fatal(err)
	}
	var hosts [4]*Host
	ran := make(chan struct{})
	hosts[1], err = NewHost(Standalone(Config{Node: 1, Incarnation: 1, Env: e, Engine: engine,
		Transport: newDirect(e, 1, &hosts), Tick: time.Hour,
		NewMachine: func(g *Group, s *storage.ReplicaState) (Machine, error) {
			g.RunOnTurn(func() { close(ran) }, func(error) { close(ran) })
			time.Sleep(50 * time.Millisecond) // as if the rest of newGroup took long
			return newTestMachine(t, engine, g, s), nil
		}}))
	if err != nil {
		t.Fatal(err)
	}
	if err := hosts[1].Load(); err != nil {
		t.Fatal(err)
	}
	<-ran
	hosts[1].Close()
	e.Close()
	if err := engine.Close(); err != nil {
		t.Error(err)
	}
}
