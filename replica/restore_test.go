package replica

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

const restoreThreshold = 1000

var (
	beginRestore = shard.Command{Kind: shard.KindBeginRestore, Restore: 1, Key: []byte("\x02"), Revision: restoreThreshold}
	endRestore   = shard.Command{Kind: shard.KindEndRestore, Restore: 1, Key: []byte("\x02")}
	restoredMeta = shard.KeyMeta{CreateRevision: 2, Version: 7}
)

// restoreKeys returns the rows of countedKey(start) up to countedKey(end).
func restoreKeys(start, end, valueBytes int) shard.Command {
	var rows shard.RestoreRows
	for i := start; i < end; i++ {
		rows = rows.Append([]byte(countedKey(i)[1:]), make([]byte, valueBytes), shard.Revision(900-i), restoredMeta)
	}
	return shard.Command{Kind: shard.KindRestore, Restore: 1, Value: rows}
}

// newRestoreTest returns a new shard in a cluster whose revision is advanced. Its node has read no cutoffs since.
func newRestoreTest(t *testing.T) *countTest {
	h := &countTest{testStore: newTestStore(t, func(c *Config) {
		c.Counts = CountConfig{SegmentKeys: segmentKeys, Mismatch: func(err error) { t.Error(err) }}
		c.Cutoffs = func() (Cutoffs, bool) { return Cutoffs{}, true }
	})}
	h.r, h.g = h.addShard(countedShard, "\x02", "\x03")
	h.revisions.next = restoreThreshold + 1
	return h
}

// inOneTurn applies commands in one entry, before those that are proposed.
func (h *countTest) inOneTurn(commands ...shard.Command) {
	proposed := h.g.proposals
	h.g.proposals = nil
	for _, c := range commands {
		h.g.addToLog(h.t, 0, c)
	}
	h.g.apply(h.t)
	h.g.proposals = proposed
}

// watchAfter returns where the events and the error of a subscription will be.
func (h *countTest) watchAfter(revision shard.Revision, start, end string) (events *int, err *error) {
	events, err = new(int), new(error)
	st, _ := h.store.OpenStream(shard.Session(nextRequest+1), 1, true)
	st.Execute(request(h.target(), shard.Command{Kind: shard.KindWatch, Start: []byte(start), End: []byte(end), Revision: revision, Bytes: shard.WatchCreditMax}), func(p shard.Response) {
		decoded, _ := shard.DecodeEvents(nil, p.Result.Value)
		*events, *err = *events+len(decoded), p.Err
	})
	h.settle()
	return events, err
}

func TestRestoringShardServesNothing(t *testing.T) {
	h := newRestoreTest(t)
	key := []byte(countedKey(0))
	commands := []shard.Command{get(countedKey(0)), scan("\x02", "\x03"), put(countedKey(0), "early"),
		{Kind: shard.KindGet, Key: key, Revision: restoreThreshold + 1},
		{Kind: shard.KindGet, Key: key, Revision: restoreThreshold + 1, AnyReplica: true},
		{Kind: shard.KindScan, Start: []byte("\x02"), End: []byte("\x03"), CountOnly: true},
		{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindGet, Key: key}}},
		{Kind: shard.KindBatch, Compares: []shard.Compare{{Kind: shard.ComparePresent, Key: key}}, Then: []shard.BatchOp{{Kind: shard.KindDelete, Key: key}}},
	}
	var answers []*answer
	sendAll := func() {
		for _, c := range commands {
			answers = append(answers, h.send(h.target(), c))
		}
	}
	sendAll() // these are admitted, and overtaken
	h.inOneTurn(beginRestore, restoreKeys(0, 10, 1))
	sendAll()
	for range 3 {
		h.g.applyAll(t)
		h.g.confirm(nil)
		h.settle()
	}
	for i, a := range answers {
		if p := a.response(t); !errors.Is(p.Err, shard.ErrRestoring) {
			t.Errorf("request %d: %+v", i, p)
		}
	}
	if _, err := h.watchAfter(restoreThreshold, "\x02", "\x03"); !errors.Is(*err, shard.ErrRestoring) {
		t.Errorf("a watch: %v", *err)
	}
	h.checkIdle()
}

func TestReadDoesNotSeeRowsBeforeTheyArePublished(t *testing.T) {
	h := newRestoreTest(t)
	a := h.send(h.target(), get(countedKey(0)))
	h.g.confirm(nil)
	b, at := h.engine.NewBatch(), raftgroup.Position{Index: 11, Term: term}
	for _, c := range []shard.Command{beginRestore, restoreKeys(0, 1, 1)} {
		if _, err := h.g.machine.Apply(b, at, shard.AppendCommand(machine.AppendHeader(nil, machine.Header{EpochVersion: 2}), &c)); err != nil {
			t.Fatal(err)
		}
	}
	h.g.machine.EndApply(b, at)
	if err := h.engine.Commit(b); err != nil {
		t.Fatal(err)
	}
	h.env.Drain()
	a.pending(t)
	h.g.machine.Published()
	h.env.Drain()
	if p := a.response(t); !errors.Is(p.Err, shard.ErrRestoring) {
		t.Errorf("%+v", p)
	}
}

// The leader reads the key of a write while its row is missing. The write is applied after the end.
func TestWriteThatOutlastsARestore(t *testing.T) {
	key := []byte(countedKey(0))
	create := shard.Command{Kind: shard.KindBatch, Compares: []shard.Compare{{Kind: shard.CompareAbsent, Key: key}}, Then: []shard.BatchOp{{Kind: shard.KindPut, Key: key}}}
	for _, c := range []struct {
		command shard.Command
		version uint64
	}{{put(countedKey(0), "new"), restoredMeta.Version + 1}, {create, restoredMeta.Version}} {
		h := newRestoreTest(t)
		h.revisions.held = true
		a := h.send(h.target(), c.command)
		h.inOneTurn(beginRestore)
		h.revisions.release(t)
		h.inOneTurn(restoreKeys(0, 1, 1), endRestore)
		h.g.apply(t)
		if p := h.read(h.g, get(countedKey(0))); a.response(t).Err != nil || p.Result.Version != c.version {
			t.Errorf("after a %s with %+v the key is %+v", c.command.Kind.Name(), a.Response, p)
		}
	}
}

func TestOldWatchersAreTold(t *testing.T) {
	h := newRestoreTest(t)
	events, err := h.watchAfter(0, "\x02", "\x03")
	h.inOneTurn(beginRestore, restoreKeys(0, 10, 1), endRestore)
	if h.settle(); *events != 0 || !errors.Is(*err, shard.ErrRestoring) {
		t.Errorf("a watch from before the restore has %d events, and %v", *events, *err)
	}
	// The key still has its value of that revision. The lost cluster may have changed it afterwards.
	if _, err := h.watchAfter(950, countedKey(0), countedKey(0)+"\x00"); !errors.Is(*err, shard.ErrCompacted) {
		t.Errorf("a watch of a quiet key: %v", *err)
	}
	events, err = h.watchAfter(restoreThreshold, "\x02", "\x03")
	h.do(put(countedKey(0), "new"))
	if h.settle(); *events != 1 || *err != nil {
		t.Errorf("a watch of the restored cluster has %d events, and %v", *events, *err)
	}
}

// No restored key has version 1, by which the index recognizes a create.
func TestRestoredKeysAreCounted(t *testing.T) {
	h := newRestoreTest(t)
	h.inOneTurn()
	h.r.openCountIndex()
	h.settle()
	h.inOneTurn(beginRestore, restoreKeys(0, 100, 1))
	h.settle()
	h.inOneTurn(restoreKeys(50, 200, 2<<10), endRestore)
	h.settle()
	h.expect("\x02", "\x03", 0, 200, 0)
	h.do(put(countedKey(1), "update"), put(countedKey(500), "new"), shard.Command{Kind: shard.KindDeleteRange, Start: []byte(countedKey(10)), End: []byte(countedKey(20)), Limit: 100})
	h.expect("\x02", "\x03", 0, 191, 0)
	h.expect("\x02", "\x03", restoreThreshold, 200, 0)
}

func TestRowsAreBoundedByDisksAndMemory(t *testing.T) {
	h := newRestoreTest(t)
	h.inOneTurn(beginRestore)
	rows := restoreKeys(0, 1, shard.ValueBytesMax)
	h.exhaustDisks([]shard.NodeID{1})
	if a := h.send(h.target(), rows); !errors.As(a.Err, new(*shard.DiskFullError)) {
		t.Errorf("on a full disk: %v", a.Err)
	}
	h.exhaustDisks(nil)
	for range restoreBytesMax / len(rows.Value) {
		h.send(h.target(), rows).pending(t)
	}
	if a := h.send(h.target(), rows); !errors.Is(a.Err, shard.ErrBusy) {
		t.Errorf("beyond the budget: %v", a.Err)
	}
	h.g.proposals[0].Done(raftgroup.Result{}, shard.ErrDropped)
	h.send(h.target(), rows).pending(t)
}
