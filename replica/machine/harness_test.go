package machine

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

func openEngine(t fataler, fs vfs.FS) *storage.Engine {
	e, err := storage.Open(storage.Config{Dir: "store", FS: fs, Env: envtest.New(1), Simulated: true, Fatal: func(err error) { panic(err) }})
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	return e
}

type fataler interface{ Fatalf(string, ...any) }

// fixture is a machine with its store.
type fixture struct {
	t      fataler
	fs     vfs.FS
	engine *storage.Engine
	id     shard.ID
	m      *Machine
	index  uint64 // of the last entry
	batch  *storage.Batch
	entry  storage.Savepoint // where the last entry began in the batch
	walks  int               // in the machine's views
}

// countingView counts the walks in a view.
type countingView struct {
	*storage.View
	walks *int
}

func (v countingView) Scan(o storage.ScanOptions) ([]shard.Row, []byte, error) {
	*v.walks++
	return v.View.Scan(o)
}

func (v countingView) FindOp(key []byte, op shard.OpID, above shard.Revision) (shard.Revision, bool, error) {
	*v.walks++
	return v.View.FindOp(key, op, above)
}

func (v countingView) FindOpInSpan(span shard.Span, op shard.OpID, above shard.Revision) (shard.Revision, int, error) {
	*v.walks++
	return v.View.FindOpInSpan(span, op, above)
}

func (v countingView) WrittenBetween(span shard.Span, above, upTo shard.Revision) ([]byte, error) {
	*v.walks++
	return v.View.WrittenBetween(span, above, upTo)
}

// userState returns the state of a shard's first replica, systemState that of the meta
// shard's.
func userState() *storage.ReplicaState {
	return &storage.ReplicaState{Applied: 10, AppliedTerm: 1, Descriptor: shard.Descriptor{ID: 7, Epoch: shard.Epoch{Version: 2, ConfVersion: 1},
		Span:     shard.Span{Start: []byte("\x02b"), End: []byte("\x02y")},
		Replicas: []shard.Replica{{ID: 1, Node: 1, Role: shard.Voter}}, NextReplica: 2}}
}

func systemState() *storage.ReplicaState {
	s := userState()
	s.Descriptor.ID, s.Descriptor.Span = shard.MetaID, shard.SystemSpan()
	return s
}

func newFixture(t fataler, s *storage.ReplicaState) *fixture {
	b := &fixture{t: t, fs: vfs.NewMem(), id: s.Descriptor.ID}
	b.engine = openEngine(t, b.fs)
	batch := b.engine.NewBatch()
	batch.PutInitialReplica(1, s)
	if err := b.engine.Commit(batch); err != nil {
		t.Fatalf("commit: %v", err)
	}
	b.load()
	return b
}

func (b *fixture) load() {
	s, ok, err := b.engine.ReplicaState(b.id)
	if err != nil || !ok {
		b.t.Fatalf("state: %v, %v", ok, err)
	}
	b.m = New(&s, func() Reader { return countingView{b.engine.NewView(), &b.walks} })
	b.index = s.Applied
}

func (b *fixture) close() {
	b.m.turn.closeView() // of a turn that the test has not ended
	if err := b.engine.Close(); err != nil {
		b.t.Fatalf("close: %v", err)
	}
}

// restart opens the store again, and a machine with the state that it has.
func (b *fixture) restart() {
	b.close()
	b.engine = openEngine(b.t, b.fs)
	b.load()
}

// apply applies op as a new entry, in the open turn.
func (b *fixture) apply(op []byte) (raftgroup.Result, error) {
	b.index++
	b.turn()
	b.entry = b.batch.Savepoint()
	return b.more(op)
}

// turn begins a turn, unless one is open.
func (b *fixture) turn() {
	if b.batch == nil {
		b.batch = b.engine.NewBatch()
	}
}

// more applies op as another operation of the last entry. Every test so checks that each walk is announced.
func (b *fixture) more(op []byte) (raftgroup.Result, error) {
	announced, walks := b.m.Effort(op) == raftgroup.Walking, b.walks
	res, err := b.m.Apply(b.batch, raftgroup.Position{Index: b.index, Term: 1}, op)
	if b.walks > walks && !announced {
		b.t.Fatalf("entry %d walks, and would have no dry run", b.index)
	}
	if err != nil {
		b.batch.RollBack(b.entry)
	}
	return res, err
}

// must is apply without an error.
func (b *fixture) must(op []byte) raftgroup.Result {
	res, err := b.apply(op)
	if err != nil {
		b.t.Fatalf("entry %d: %v", b.index, err)
	}
	return res
}

// end ends the turn.
func (b *fixture) end() {
	if b.batch == nil {
		return
	}
	if err := b.m.EndApply(b.batch, raftgroup.Position{Index: b.index, Term: 1}); err != nil {
		b.t.Fatalf("end: %v", err)
	}
	if err := b.engine.Commit(b.batch); err != nil {
		b.t.Fatalf("commit: %v", err)
	}
	b.batch = nil
	b.m.Published()
}

// dump returns all that the store has of the shard, as text.
func (b *fixture) dump(revisions ...shard.Revision) string {
	var s strings.Builder
	state, _, err := b.engine.ReplicaState(b.id)
	fmt.Fprintf(&s, "%+v %v\n", state, err)
	v := b.engine.NewView()
	for _, at := range append(revisions, shard.MaxRevision) {
		rows, resume, err := v.Scan(storage.ScanOptions{Span: state.Descriptor.Span, At: at, RowsMax: 1000, BytesMax: 1 << 20})
		fmt.Fprintf(&s, "at %d: %v %q %v\n", at, rows, resume, err)
	}
	if err := v.Close(); err != nil {
		b.t.Fatalf("view: %v", err)
	}
	return s.String()
}

func user(rev shard.Revision, kind shard.Kind, key, value string) []byte {
	return operation(rev, 2, shard.Command{Kind: kind, Op: shard.OpID{Session: 5, Sequence: uint64(rev)}, Key: []byte("\x02" + key), Value: []byte(value)})
}

// versioned returns a logged command at a revision, with the ID of operation number op.
func versioned(rev shard.Revision, op uint64, c shard.Command) []byte {
	c.Op = shard.OpID{Session: 5, Sequence: op}
	return operation(rev, 2, c)
}

// retry returns a later attempt of a command with the given start revision.
func retry(c shard.Command, start shard.Revision) shard.Command {
	c.Retry, c.StartRevision = true, start
	return c
}

func key(name string) []byte { return []byte("\x02" + name) }

func put(name, value string) shard.Command {
	return shard.Command{Kind: shard.KindPut, Key: key(name), Value: []byte(value)}
}

func remove(name string) shard.Command { return shard.Command{Kind: shard.KindDelete, Key: key(name)} }

func deleteRange(start, end string, limit uint64) shard.Command {
	return shard.Command{Kind: shard.KindDeleteRange, Start: key(start), End: key(end), Limit: limit}
}

// batch parses a batch. In the lists "k=v" puts, "k+5" adds, "-k" deletes and "?k" gets; "-k..m" deletes a range,
// "?k..m" scans it, "<k..m" does so in reverse, and "?k..m/2" returns at most two rows. In the compares
// "k=v" is a value, "k@5" a revision, "-k" absence, "+k" presence, and "k..m@5" says that nothing in the
// range was written since.
func batch(compares, then, otherwise string) shard.Command {
	c := shard.Command{Kind: shard.KindBatch, Then: batchOps(then), Else: batchOps(otherwise)}
	for _, word := range strings.Fields(compares) {
		x := shard.Compare{Kind: shard.CompareAbsent, Key: key(word[1:])}
		if name, value, ok := strings.Cut(word, "="); ok {
			x = shard.Compare{Kind: shard.CompareValue, Key: key(name), Value: []byte(value)}
		} else if name, rev, ok := strings.Cut(word, "@"); ok {
			x = shard.Compare{Kind: shard.CompareRevision, Key: key(name), Revision: shard.Revision(number(rev))}
			if start, end, ok := strings.Cut(name, ".."); ok {
				x.Kind, x.Key, x.End = shard.CompareUnchanged, key(start), key(end)
			}
		} else if word[0] == '+' {
			x.Kind = shard.ComparePresent
		}
		c.Compares = append(c.Compares, x)
	}
	return c
}

func number(s string) uint64 {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		panic(err)
	}
	return n
}

func batchOps(words string) (ops []shard.BatchOp) {
	for _, word := range strings.Fields(words) {
		if name, value, ok := strings.Cut(word, "="); ok {
			ops = append(ops, shard.BatchOp{Kind: shard.KindPut, Key: key(name), Value: []byte(value)})
			continue
		}
		if name, delta, ok := strings.Cut(word, "+"); ok {
			n, _ := strconv.ParseInt(delta, 10, 64)
			ops = append(ops, shard.BatchOp{Kind: shard.KindAdd, Key: key(name), Delta: n})
			continue
		}
		o := shard.BatchOp{Kind: shard.KindDelete, Key: key(word[1:])}
		start, end, isRange := strings.Cut(word[1:], "..")
		switch {
		case !isRange && word[0] == '?':
			o.Kind = shard.KindGet
		case isRange && word[0] == '-':
			o = shard.BatchOp{Kind: shard.KindDeleteRange, Key: key(start), End: key(end)}
		case isRange:
			end, limit, limited := strings.Cut(end, "/")
			o = shard.BatchOp{Kind: shard.KindScan, Key: key(start), End: key(end), Reverse: word[0] == '<'}
			if limited {
				o.Limit = number(limit)
			}
		}
		ops = append(ops, o)
	}
	return ops
}

// describe returns the text of a result, with all that the operation's caller gets.
func describe(res raftgroup.Result) string {
	if res.Err != nil {
		return fmt.Sprintf("%T: %v", res.Err, res.Err)
	}
	s := fmt.Sprintf("at %d", res.Revision)
	d, ok := res.Detail.(*shard.Result)
	if !ok {
		return s
	}
	if d.Revision != res.Revision || d.Found != res.Found {
		return fmt.Sprintf("%+v differs from %+v", d, res)
	}
	if d.Found {
		s += " holds"
	}
	for i := range d.Results {
		s += " [" + describeResult(&d.Results[i]) + "]"
	}
	if d.Count > 0 {
		s += fmt.Sprintf(" count %d", d.Count)
	}
	if d.Resume != nil {
		s += fmt.Sprintf(" resume %q", d.Resume[1:])
	}
	return s
}

func describeResult(r *shard.Result) string {
	s := fmt.Sprintf("%s @%d", r.Value, r.Revision)
	for _, row := range r.Rows {
		s += fmt.Sprintf(" %s=%s@%d", row.Key[1:], row.Value, row.Revision)
	}
	if r.Count > 0 {
		s += fmt.Sprintf(" count %d", r.Count)
	}
	if r.Resume != nil {
		s += fmt.Sprintf(" resume %q", r.Resume[1:])
	}
	return s
}

func system(c shard.Command) []byte { return operation(0, 2, c) }
