// Replicas writes stores of f564b88 that have the same logs, have applied different parts of them, and have collected
// different garbage:
//
//	replicas FOLDER SEED ENTRIES APPLIED...
//
// The store FOLDER/n has applied n entries of the meta shard and of a user shard.
package main

import (
	"encoding/binary"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/placement/catalog"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/revision"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/machine"
	"github.com/kiloraft/kiloraft/storage"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

// author makes up operations, also such that every replica refuses.
type author struct {
	*rand.Rand
	revision shard.Revision
	epoch    uint64
	earlier  []shard.Command
}

func (a *author) key() []byte { return []byte{shard.UserKeyspace, byte('a' + a.IntN(6))} }

func (a *author) value() []byte { return []byte(strconv.Itoa(a.IntN(3))) }

func (a *author) list() (ops []shard.BatchOp) {
	for _, i := range a.Perm(6)[:a.IntN(4)] {
		o := shard.BatchOp{Kind: []shard.Kind{shard.KindPut, shard.KindPut, shard.KindDelete, shard.KindGet}[a.IntN(4)], Key: []byte{shard.UserKeyspace, byte('a' + i)}}
		if o.Kind == shard.KindPut {
			o.Value = a.value()
		}
		ops = append(ops, o)
	}
	return ops
}

func (a *author) userOperation() []byte {
	a.revision += shard.Revision(a.IntN(4)) // by 0: stale
	h := machine.Header{Revision: a.revision, Version: a.epoch}
	if a.IntN(20) == 0 {
		h.Version--
	}
	c := shard.Command{Op: shard.OpID{Session: 7, Sequence: uint64(len(a.earlier))}, Birth: a.revision - 1, Retry: a.IntN(3) == 0}
	switch n := a.IntN(40); {
	case n < 10:
		c.Kind, c.Key, c.Value = shard.KindPut, a.key(), a.value()
	case n < 15:
		c.Kind, c.Key = shard.KindDelete, a.key()
	case n < 25:
		c.Kind, c.Then, c.Else = shard.KindBatch, a.list(), a.list()
		c.Compares = []shard.Compare{{Kind: shard.CompareKind(1 + a.IntN(4)), Key: a.key(), Value: a.value(), Revision: a.revision - 2}}
	case n < 28:
		c.Kind, c.Start, c.End, c.Limit = shard.KindDeleteRange, a.key(), []byte("\x02g"), uint64(1+a.IntN(3))
	case n < 32 && len(a.earlier) > 0:
		c = a.earlier[max(0, len(a.earlier)-1-a.IntN(5))]
		c.Retry = true
	case n < 34:
		c = shard.Command{Kind: shard.KindRaise}
	case n < 37:
		c, h.Revision = shard.Command{Kind: shard.KindFloor, Revision: a.revision - shard.Revision(a.IntN(20))}, 0
	case n < 38:
		c, h.Revision = shard.Command{Kind: shard.KindDigest}, 0
	case n < 39:
		c, h.Revision = shard.Command{Kind: shard.KindVerify, Digested: 11, Applied: 11, Value: []byte("digest")}, 0
	default:
		h = machine.Header{Version: a.epoch}
		c = shard.Command{Kind: shard.KindSplit, Key: []byte{shard.UserKeyspace, 0xff - byte(a.epoch)}, ConfVersion: 1, Right: shard.ID(10 + a.epoch), RightKeys: 3, RightBytes: 30}
		a.epoch++
	}
	if !c.Kind.Upkeep() {
		a.earlier = append(a.earlier, c)
	}
	return shard.AppendCommand(machine.AppendHeader(nil, h), &c)
}

func (a *author) metaOperation() []byte {
	key := []byte("\x01set/" + strconv.Itoa(a.IntN(2)))
	raise := shard.Command{Kind: shard.KindIncrement, Key: revision.BoundKey(), Delta: 1 << 22}
	c := []shard.Command{
		raise, raise,
		{Kind: shard.KindIncrement, Key: []byte("\x01id/shard"), Delta: 1},
		{Kind: shard.KindPut, Key: key, Value: a.value()},
		{Kind: shard.KindDelete, Key: key},
		{Kind: shard.KindCompareAndPut, Key: key, Expect: a.value(), Value: a.value()},
		{Kind: shard.KindCompareAndPut, Key: key, ExpectAbsent: true, Value: a.value()},
		{Kind: shard.KindDigest},
	}[a.IntN(8)]
	c.Retry = a.IntN(10) == 0
	return shard.AppendCommand(machine.AppendHeader(nil, machine.Header{Version: shard.FirstVersion}), &c)
}

func main() {
	seed, entries := must(strconv.Atoi(os.Args[2])), must(strconv.Atoi(os.Args[3]))
	for i, applied := range os.Args[4:] {
		a := &author{Rand: rand.New(rand.NewPCG(uint64(seed), 0)), revision: 100, epoch: shard.FirstVersion}
		e := must(storage.Open(storage.Config{Dir: filepath.Join(os.Args[1], applied), MemoryBytes: 16 << 20}))
		b := e.NewBatch()
		b.PutIdentity(storage.Identity{Cluster: shard.ClusterID{1}, Node: 1, Incarnation: 3})
		b.PutAddress(2, "127.0.0.1:7402")
		b.PutTombstone(5, storage.Tombstone{NextReplica: 4})
		must(0, e.Commit(b))
		ds := must(catalog.InitialDescriptors(1, 1))
		writeReplica(e, ds[0], a.metaOperation, entries, must(strconv.Atoi(applied)))
		writeReplica(e, ds[1], a.userOperation, entries, must(strconv.Atoi(applied)))
		collectGarbage(e, ds[1].ID, []int{1 << 20, 3, 1 << 20, 0}[i%4])
		must(0, e.Close())
	}
}

func writeReplica(e *storage.Engine, d shard.Descriptor, operation func() []byte, entries, applied int) {
	state := storage.ReplicaState{Descriptor: d, Applied: 10, AppliedTerm: 1}
	b := e.NewBatch()
	b.PutInitialReplica(1, &state)
	must(0, e.Commit(b))
	l := must(e.OpenLog(d.ID, 1))
	m := machine.New(&state, func() machine.Reader { return e.NewView() })
	for i := range entries {
		at := raftgroup.Position{Index: uint64(11 + i), Term: uint64(1 + i/10)}
		var ops [][]byte
		var data []byte
		for range i % 4 {
			op := operation()
			if ops = append(ops, op); data == nil {
				data = []byte{1}
			}
			data = append(binary.AppendUvarint(data, uint64(len(op))), op...)
		}
		b := e.NewBatch()
		l.Append(b, []raftpb.Entry{{Index: at.Index, Term: at.Term, Data: data}})
		if i < applied {
			for _, op := range ops {
				if born := must(m.Apply(b, at, op)).Born; born != nil {
					b.PutBornReplica(1, born)
				}
			}
			must(0, m.EndApply(b, at))
		}
		must(0, e.Commit(b))
		m.Published()
	}
}

func collectGarbage(e *storage.Engine, id shard.ID, versions int) {
	state, _, err := e.ReplicaState(id)
	if must(0, err); versions == 0 {
		return
	}
	v := e.NewView()
	defer v.Close()
	g := must(v.Garbage(storage.GarbageOptions{Span: state.Descriptor.Span, Floor: state.Floor, VisitsMax: 1 << 20, DropsMax: versions}))
	b := e.NewBatch()
	b.Drop(&g)
	must(0, e.Commit(b))
}
