package replica

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A shard with a replica on a full disk refuses what stores a value, and nothing else.
func TestFullDiskRefusesValues(t *testing.T) {
	h, _, g := newTestShard(t)
	_, system := h.addShard(1, "\x01", "\x02")
	h.write(g, "\x02k", "before")
	batch := func(op shard.BatchOp) shard.Command {
		return shard.Command{Kind: shard.KindBatch, Compares: []shard.Compare{{Kind: shard.CompareAbsent, Key: []byte("\x02k")}}, Else: []shard.BatchOp{op}}
	}
	refused := []shard.Command{put("\x02k", "v"), batch(shard.BatchOp{Kind: shard.KindPut, Key: []byte("\x02k")})}

	if h.exhaustDisks([]shard.NodeID{9, 1}); !(maintainedStore{h.store}).AnyDiskFull() {
		t.Error("garbage collection does not learn of the full disk")
	}
	for _, c := range refused {
		var full *shard.DiskFullError
		if a := h.send(target(7), c); !errors.As(a.Err, &full) || full.Node != 1 {
			t.Errorf("kind %d: %v", c.Kind, a.Err)
		}
	}
	if p := h.read(g, get("\x02k")); p.Err != nil || string(p.Result.Value) != "before" {
		t.Errorf("a read: %+v", p)
	}
	for _, c := range []shard.Command{{Kind: shard.KindDelete, Key: []byte("\x02k")}, batch(shard.BatchOp{Kind: shard.KindDelete, Key: []byte("\x02k")}),
		{Kind: shard.KindDeleteRange, Start: []byte("\x02b"), End: []byte("\x02m"), Limit: 10}} {
		a := h.send(target(7), c)
		h.env.Drain()
		g.apply(t)
		if p := a.response(t); p.Err != nil {
			t.Errorf("kind %d: %v", c.Kind, p.Err)
		}
	}
	a := h.send(target(1), put("\x01k", "a record of the cluster"))
	system.apply(t)
	if p := a.response(t); p.Err != nil {
		t.Errorf("the system keyspace: %v", p.Err)
	}

	for _, others := range [][]shard.NodeID{{9}, nil} {
		h.exhaustDisks(others)
		if p := h.write(g, "\x02k", "after"); p.Err != nil {
			t.Errorf("while the disks of %v are full: %v", others, p.Err)
		}
	}
	h.checkIdle()
}

func TestWhichNodesAreSpared(t *testing.T) {
	const silent, roomy, low, full, exhausted = 0, DiskRoomy, DiskLow, DiskFull, DiskExhausted
	three := []shard.Role{shard.Voter, shard.Voter, shard.Voter}
	joint := []shard.Role{shard.Voter, shard.Voter, shard.Outgoing, shard.Incoming}
	for name, c := range map[string]struct {
		roles  []shard.Role
		levels []DiskLevel // the first is that of the node in question
		want   bool
	}{
		"the others have no pressure":   {three, []DiskLevel{full, roomy, roomy}, true},
		"another one is low":            {three, []DiskLevel{full, roomy, low}, false},
		"exhausted, the others are low": {three, []DiskLevel{exhausted, low, low}, true},
		"exhausted, another is full":    {three, []DiskLevel{exhausted, roomy, full}, false},
		"another one is silent":         {three, []DiskLevel{exhausted, roomy, silent}, false},
		"one of two voters":             {three[:2], []DiskLevel{full, roomy}, false},
		"a learner":                     {[]shard.Role{shard.Learner, shard.Voter}, []DiskLevel{full, roomy}, true},
		"a learner is no substitute":    {[]shard.Role{shard.Voter, shard.Voter, shard.Learner}, []DiskLevel{full, roomy, roomy}, false},
		"both halves can do without":    {joint, []DiskLevel{full, roomy, roomy, roomy}, true},
		"the outgoing half cannot":      {joint, []DiskLevel{full, roomy, silent, roomy}, false},
		"the incoming half cannot":      {joint, []DiskLevel{full, roomy, roomy, silent}, false},
	} {
		d, levels := new(shard.Descriptor), make(diskLevels)
		for i, role := range c.roles {
			d.Replicas = append(d.Replicas, shard.Replica{Node: shard.NodeID(i + 1), Role: role})
			levels[shard.NodeID(i+1)] = c.levels[i]
		}
		if got := levels.spares(d, 1); got != c.want {
			t.Errorf("%s: spared: %v", name, got)
		}
	}
}

// Updates that do not grow a value leave old versions all the same.
func TestUpdatesOnAFullDiskArePaced(t *testing.T) {
	h, _, g := newTestShard(t)
	value := string(make([]byte, updateBytesPerSecond/2))
	h.write(g, "\x02k", value)
	h.store.Disks().Set(map[shard.NodeID]DiskLevel{1: DiskFull})
	update := func() error {
		a := h.send(target(7), put("\x02k", value))
		if h.env.Drain(); a.Err != nil {
			return a.Err
		}
		g.apply(t)
		return a.response(t).Err
	}
	if err := errors.Join(update(), update()); err != nil {
		t.Fatal(err)
	}
	if err := update(); !errors.Is(err, shard.ErrBusy) {
		t.Errorf("beyond the rate: %v", err)
	}
	h.env.Advance(time.Second)
	if err := update(); err != nil {
		t.Errorf("a second later: %v", err)
	}
	h.checkIdle()
}

func TestWhichNodesCountAsFull(t *testing.T) {
	h, r, _ := newTestShard(t)
	d := r.descriptor.Load()
	d.Replicas = append(d.Replicas, shard.Replica{Node: 2, Role: shard.Voter}, shard.Replica{Node: 3, Role: shard.Voter})
	for want, levels := range map[string]diskLevels{
		"[]":    {1: DiskRoomy, 2: DiskFull, 3: DiskRoomy},
		"[1]":   {1: DiskFull, 2: DiskRoomy, 3: DiskRoomy},
		"[2]":   {1: DiskRoomy, 2: DiskFull},
		"[1 3]": {1: DiskFull, 2: DiskLow, 3: DiskExhausted},
	} {
		h.store.Disks().Set(levels)
		if got := fmt.Sprint(h.store.Disks().FullNodes()); got != want {
			t.Errorf("with %v: %s, want %s", levels, got, want)
		}
	}
}

// An add counts as the put of its sum: it may update a counter, and not create one.
func TestAddsOnAFullDisk(t *testing.T) {
	h, _, g := newTestShard(t)
	h.write(g, "\x02k", "9")
	h.store.Disks().Set(map[shard.NodeID]DiskLevel{1: DiskFull})
	add := func(key string) shard.Command {
		return shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindAdd, Key: []byte(key), Delta: 1}}}
	}
	a := h.send(target(7), add("\x02j"))
	if h.env.Drain(); !errors.As(a.Err, new(*shard.DiskFullError)) {
		t.Errorf("a new counter: %v", a.Err)
	}
	a = h.send(target(7), add("\x02k"))
	h.env.Drain()
	g.apply(t)
	if p := a.response(t); p.Err != nil || string(p.Result.Results[0].Value) != "10" {
		t.Errorf("an existing counter: %+v", p)
	}
	h.checkIdle()
}

// exhaustDisks names the nodes whose disks are exhausted, and lets no shard spare them.
func (h *testStore) exhaustDisks(nodes []shard.NodeID) {
	levels := make(diskLevels)
	for _, node := range nodes {
		levels[node] = DiskExhausted
	}
	h.store.disks.Set(levels)
}
