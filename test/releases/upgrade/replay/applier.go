package main

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"reflect"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// applier applies the log of one shard. Each entry is a turn.
type applier struct {
	engine  *storage.Engine
	machine *machine.Machine
	log     *storage.Log
	last    uint64 // index of the last entry to apply
	out     io.Writer

	position raftgroup.Position
	batch    *storage.Batch // nil between entries
}

func newApplier(e *storage.Engine, s *storage.ReplicaState, log *storage.Log, last uint64, out io.Writer) *applier {
	return &applier{engine: e, machine: machine.New(s, func() machine.Reader { return e.NewView() }), log: log, last: last, out: out}
}

func (a *applier) operation(index uint64, op []byte) error {
	if index > a.last {
		return nil
	}
	var h machine.Header
	var c shard.Command
	if err := errors.Join(machine.DecodeOperation(op, &h, &c), a.enter(index)); err != nil {
		return err
	}
	res, err := a.machine.Apply(a.batch, a.position, op)
	if err != nil {
		return err
	}
	if res.Child != nil {
		a.batch.PutInitialReplica(1, res.Child)
	}
	return a.print(describe(&h, &c), &res)
}

func (a *applier) membership(index uint64, change []byte) error {
	if index > a.last {
		return nil
	}
	if err := a.enter(index); err != nil {
		return err
	}
	accepted, res, err := a.machine.ApplyMembership(a.position, change)
	if err != nil {
		return err
	}
	return a.print(fmt.Sprint("membership accepted=", accepted), &res)
}

// enter begins the entry at index, unless that is being applied.
func (a *applier) enter(index uint64) error {
	if index == a.position.Index {
		return nil
	}
	if err := a.endEntry(); err != nil {
		return err
	}
	term, err := a.log.Term(index)
	a.position, a.batch = raftgroup.Position{Index: index, Term: term}, a.engine.NewBatch()
	return err
}

func (a *applier) endEntry() error {
	if a.batch == nil {
		return nil
	}
	if err := a.machine.EndApply(a.batch, a.position); err != nil {
		return err
	}
	if err := a.engine.Commit(a.batch); err != nil {
		return err
	}
	a.batch = nil
	a.machine.Published()
	a.machine.TakeChecks() // every entry gets a digest
	sum, err := digest(a.engine, a.machine.State())
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(a.out, "shard %d entry %d: digest %x\n", a.machine.State().Descriptor.ID, a.position.Index, sum)
	return err
}

// describe names what an operation uses, so that a test can tell what a log covers.
func describe(h *machine.Header, c *shard.Command) string {
	text := fmt.Sprintf("kind=%d", c.Kind)
	for _, feature := range []struct {
		name string
		used bool
	}{
		{"retry", c.Retry},
		{"lease", c.Lease != 0},
		{"dead-lease", h.DeadLeaseInThen || h.DeadLeaseInElse},
		{"deletes-leased", c.Kind == shard.KindBatch && c.DeletesLeased()},
		{"ranges", c.HasRanges()},
		{"else", len(c.Else) > 0},
	} {
		if feature.used {
			text += " " + feature.name
		}
	}
	return text
}

// print prints a result, and the replicated state after it.
func (a *applier) print(what string, res *raftgroup.Result) error {
	if res.Err != nil {
		what += " refused"
	}
	var detail, child []byte
	if result, ok := res.Detail.(*shard.Result); ok {
		response := shard.Response{Result: *result}
		// No result is stored, and a node leaves this field out of its responses while an earlier release may read them.
		if failedKey := reflect.ValueOf(&response.Result).Elem().FieldByName("FailedKey"); failedKey.IsValid() {
			failedKey.SetZero()
		}
		detail = shard.AppendResponse(nil, &response)
	} else if res.Detail != nil {
		detail = fmt.Append(nil, res.Detail)
	}
	if res.Child != nil {
		child = encodeState(res.Child)
	}
	s := a.machine.State()
	_, err := fmt.Fprintf(a.out, "shard %d entry %d: %s : revision=%d found=%v data=%q error=%q detail=%q child=%q state=%x\n", s.Descriptor.ID, a.position.Index,
		what, res.Revision, res.Found, res.Data, shard.AppendError(nil, res.Err), detail, child, crc32.ChecksumIEEE(encodeState(s)))
	return err
}
