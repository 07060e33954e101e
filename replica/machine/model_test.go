package machine

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/shard"
)

// model is the simplest machine with the same answers. Its state is a map, and it remembers
// the outcome of each operation instead of looking for it.
type model struct {
	now         map[string]cell
	last        shard.Revision
	gcThreshold shard.Revision
	done        map[uint64]outcome // of operations that wrote something, or a marker
	log         []logged
	writes      uint64
}

// logged is a write that changed a key.
type logged struct {
	key string
	rev shard.Revision
}

type cell struct {
	value string
	rev   shard.Revision
}

type outcome struct {
	rev    shard.Revision
	answer string
}

func (m *model) apply(rev shard.Revision, op uint64, c shard.Command) string {
	switch c.Kind {
	case shard.KindSetGCThreshold:
		m.gcThreshold = max(m.gcThreshold, min(c.Revision, m.last))
		return "at 0"
	}
	if rev <= m.last {
		return "*errors.errorString: " + ErrStaleRevision.Error()
	}
	if c.Retry {
		if c.StartRevision >= rev {
			return "*shard.InvalidError: start revision is not below the revisions that the operation may have"
		}
		if c.StartRevision < m.gcThreshold {
			return tooOld
		}
		if before, ok := m.done[op]; ok && before.rev > c.StartRevision {
			if m.comparesCompacted(&c) {
				return lost + "what it compares is older than the retention"
			}
			return before.answer
		}
	}
	if c.NewestCompared() >= rev {
		return "*errors.errorString: " + shard.ErrFutureRevision.Error()
	}
	if m.comparesCompacted(&c) {
		return "*errors.errorString: " + shard.ErrCompacted.Error()
	}
	s, written := m.execute(rev, c)
	m.last = rev
	if written == 0 && c.Retry && markerKey(&c) != nil {
		written = 1
	}
	if written > 0 {
		m.done[op] = outcome{rev, s}
		m.writes += written
	}
	return s
}

func (m *model) execute(rev shard.Revision, c shard.Command) (s string, written uint64) {
	log := func(key []byte) { m.log = append(m.log, logged{string(key), rev}); written++ }
	set := func(key []byte, value string) { m.now[string(key)] = cell{value, rev}; log(key) }
	unset := func(key []byte) { delete(m.now, string(key)); log(key) }
	at := func() string {
		if written == 0 {
			return "at 0"
		}
		return fmt.Sprintf("at %d", rev)
	}
	switch c.Kind {
	case shard.KindPut:
		set(c.Key, string(c.Value))
		return at(), written
	case shard.KindDelete:
		unset(c.Key)
		return at(), written
	case shard.KindDeleteRange:
		keys, rest := m.keysIn(c.Start, c.End), ""
		if n := int(c.Limit); len(keys) >= n {
			keys = keys[:n]
			if next := keys[n-1] + "\x00"; next < string(c.End) {
				rest = fmt.Sprintf(" resume %q", next[1:])
			}
		}
		for _, k := range keys {
			unset([]byte(k))
		}
		s = at()
		if written > 0 {
			s += fmt.Sprintf(" count %d", written)
		}
		return s + rest, written
	}
	ops, holds := c.Then, " holds"
	for _, x := range c.Compares {
		v, ok := m.now[string(x.Key)]
		good := map[shard.CompareKind]bool{
			shard.CompareValue: ok && v.value == string(x.Value), shard.CompareRevision: ok && v.rev == x.Revision,
			shard.CompareAbsent: !ok, shard.ComparePresent: ok, shard.CompareUnchanged: x.Kind == shard.CompareUnchanged && m.unchanged(&x),
		}[x.Kind]
		if !good {
			ops, holds = c.Else, ""
		}
	}
	results := ""
	for _, o := range ops {
		r := shard.Result{Revision: rev}
		switch o.Kind {
		case shard.KindPut:
			set(o.Key, string(o.Value))
		case shard.KindDelete:
			unset(o.Key)
		case shard.KindGet:
			v := m.now[string(o.Key)]
			r.Value, r.Revision = []byte(v.value), v.rev
		case shard.KindDeleteRange:
			for _, k := range m.keysIn(o.Key, o.End) {
				unset([]byte(k))
				r.Count++
			}
			if r.Count == 0 {
				r.Revision = 0
			}
		case shard.KindScan:
			r = m.scan(&o)
		}
		results += " [" + describeResult(&r) + "]"
	}
	return at() + holds + results, written
}

func (m *model) keysIn(start, end []byte) (keys []string) {
	for k := range m.now {
		if k >= string(start) && k < string(end) {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys)
	return keys
}

func (m *model) scan(o *shard.BatchOp) (r shard.Result) {
	keys := m.keysIn(o.Key, o.End)
	if o.Reverse {
		slices.Reverse(keys)
	}
	for i, k := range keys {
		if o.Limit > 0 && uint64(i) == o.Limit {
			r.Resume = []byte(k)
			if o.Reverse {
				r.Resume = []byte(keys[i-1])
			}
			break
		}
		row := shard.Row{Key: []byte(k), Revision: m.now[k].rev}
		if !o.KeysOnly {
			row.Value = []byte(m.now[k].value)
		}
		r.Rows = append(r.Rows, row)
	}
	return r
}

func (m *model) comparesCompacted(c *shard.Command) bool {
	return slices.ContainsFunc(c.Compares, func(x shard.Compare) bool { return x.Kind == shard.CompareUnchanged && x.Revision < m.gcThreshold })
}

// unchanged reports whether nothing in a range was written after a revision.
func (m *model) unchanged(x *shard.Compare) bool {
	return !slices.ContainsFunc(m.log, func(w logged) bool { return w.rev > x.Revision && w.key >= string(x.Key) && w.key < string(x.End) })
}

func (m *model) content() string {
	var keys []string
	for k := range m.now {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	s := ""
	for i, k := range keys {
		if i > 0 {
			s += " "
		}
		s += fmt.Sprintf("%s=%s@%d", k[1:], m.now[k].value, m.now[k].rev)
	}
	return s
}

// collectGarbage moves the replica to a store without the versions that garbage collection
// may remove: the markers at or below the GC threshold, and of each key all versions below
// the newest other one at or below it, that one too if it is a tombstone.
func (b *fixture) collectGarbage(keys []string) {
	state := *b.m.State()
	fs := vfs.NewMem()
	engine := openEngine(b.t, fs)
	batch := engine.NewBatch()
	batch.PutInitialReplica(1, userState())
	batch.PutReplicaState(b.id, &state)
	v := b.engine.NewView()
	for _, name := range keys {
		versions, err := v.Versions(key(name), 1000)
		if err != nil {
			b.t.Fatalf("versions: %v", err)
		}
		for _, x := range versions {
			if x.Revision <= state.GCThreshold && x.Header.Marker {
				continue
			}
			if x.Revision <= state.GCThreshold && x.Header.Tombstone {
				break
			}
			_, value, _, _, err := v.VersionAt(key(name), x.Revision)
			if err != nil {
				b.t.Fatalf("version: %v", err)
			}
			batch.PutVersion(key(name), x.Revision, x.Header, value)
			if x.Revision <= state.GCThreshold {
				break
			}
		}
	}
	if err := v.Close(); err != nil {
		b.t.Fatalf("view: %v", err)
	}
	b.close()
	if err := engine.Commit(batch); err != nil {
		b.t.Fatalf("commit: %v", err)
	}
	b.fs, b.engine = fs, engine
	b.load()
}

var modelKeys = []string{"b", "c", "c\x00", "cc", "d", "x"}

// Two machines give the answers of the model, for any commands, with any turns, restarts and
// garbage collection. A later attempt gets the answer of the first.
func TestCommandsAgainstAModel(t *testing.T) { rapid.Check(t, commandsAgainstAModel) }

// FuzzCommands is the same test with the choices of a fuzzer.
func FuzzCommands(f *testing.F) { f.Fuzz(rapid.MakeFuzz(commandsAgainstAModel)) }

func commandsAgainstAModel(t *rapid.T) {
	m := &model{now: make(map[string]cell), done: make(map[uint64]outcome)}
	one, cut := newFixture(t, userState()), newFixture(t, userState())
	defer one.close()
	defer func() { cut.close() }()
	var made []shard.Command // by the number of the operation
	for range rapid.IntRange(1, 40).Draw(t, "steps") {
		c, op := drawCommand(t, m, &made)
		rev := m.last + shard.Revision(rapid.SampledFrom([]int{1, 1, 1, 1, 2, 0}).Draw(t, "revision"))
		if c.Kind == shard.KindSetGCThreshold {
			rev = 0
		}
		want := m.apply(rev, op, c)
		entry := versioned(rev, op, c)
		if cut.batch == nil {
			d, _ := cut.dryRun(entry)
			d.Adopt()
		}
		for i, b := range []*fixture{one, cut} {
			b.turn()
			apply := b.apply
			if b.index > 10 && b == cut && b.index > b.m.State().Applied && rapid.IntRange(0, 3).Draw(t, "same entry") == 0 {
				apply = b.more
			}
			res, err := apply(entry)
			if got := describe(res); err != nil || got != want {
				t.Fatalf("replica %d: %+v at %d: %s, %v; want %s", i, c, rev, got, err, want)
			}
			if s := b.m.State(); s.LastRevision != m.last || s.GCThreshold != m.gcThreshold || s.Versions != m.writes {
				t.Fatalf("replica %d: %+v, want last revision %d, GC threshold %d, %d versions", i, s, m.last, m.gcThreshold, m.writes)
			}
		}
		switch rapid.IntRange(0, 6).Draw(t, "then") {
		case 0, 1:
			cut.end()
		case 2:
			cut.end()
			cut.restart()
		case 3:
			cut.end()
			cut.collectGarbage(modelKeys)
		}
	}
	one.end()
	cut.end()
	for _, b := range []*fixture{one, cut} {
		if got, want := b.content(), m.content(); got != want {
			t.Fatalf("content %s, want %s", got, want)
		}
	}
}

func drawRange(t *rapid.T) (start, end []byte) {
	ends := []string{"b", "c", "c\x00", "d", "y"}
	from := rapid.IntRange(0, len(ends)-2).Draw(t, "from")
	to := rapid.IntRange(from+1, len(ends)-1).Draw(t, "to")
	return key(ends[from]), key(ends[to])
}

// drawCommand returns a new operation, or a later attempt of one in made.
func drawCommand(t *rapid.T, m *model, made *[]shard.Command) (shard.Command, uint64) {
	name := func(label string) string { return rapid.SampledFrom(modelKeys).Draw(t, label) }
	value := func() []byte { return []byte(rapid.SampledFrom([]string{"", "v", "w"}).Draw(t, "value")) }
	if n := len(*made); n > 0 && rapid.IntRange(0, 2).Draw(t, "again") == 0 {
		op := rapid.IntRange(max(0, n-6), n-1).Draw(t, "operation")
		c := (*made)[op]
		c.Retry = true
		return c, uint64(op)
	}
	var c shard.Command
	switch rapid.IntRange(0, 8).Draw(t, "kind") {
	case 0, 1:
		c = shard.Command{Kind: shard.KindPut, Key: key(name("key")), Value: value()}
	case 2:
		c = remove(name("key"))
	case 3, 4:
		start, end := drawRange(t)
		c = shard.Command{Kind: shard.KindDeleteRange, Start: start, End: end, Limit: uint64(rapid.IntRange(1, 4).Draw(t, "limit"))}
	case 5:
		back := shard.Revision(rapid.IntRange(0, 8).Draw(t, "back"))
		return shard.Command{Kind: shard.KindSetGCThreshold, Revision: m.last + 1 - min(m.last+1, back)}, 0
	default:
		c = shard.Command{Kind: shard.KindBatch}
		for range rapid.IntRange(0, 2).Draw(t, "compares") {
			x := shard.Compare{Kind: shard.CompareKind(rapid.IntRange(1, 5).Draw(t, "compare")), Key: key(name("key"))}
			switch x.Kind {
			case shard.CompareUnchanged:
				x.Key, x.End = drawRange(t)
				x.Revision = max(1, m.last+1-min(m.last+1, shard.Revision(rapid.IntRange(1, 6).Draw(t, "since"))))
			case shard.CompareValue:
				x.Value = value()
			case shard.CompareRevision:
				x.Revision = m.now[string(x.Key)].rev
				if x.Revision == 0 || rapid.Bool().Draw(t, "another") {
					x.Revision = shard.Revision(rapid.IntRange(1, 20).Draw(t, "of"))
				}
			}
			c.Compares = append(c.Compares, x)
		}
		draw := func() (ops []shard.BatchOp) {
			for _, k := range rapid.SliceOfNDistinct(rapid.SampledFrom(modelKeys), 0, 3, rapid.ID[string]).Draw(t, "keys") {
				o := shard.BatchOp{Kind: rapid.SampledFrom([]shard.Kind{shard.KindPut, shard.KindDelete, shard.KindGet}).Draw(t, "do"), Key: key(k)}
				if o.Kind == shard.KindPut {
					o.Value = value()
				}
				ops = append(ops, o)
			}
			for range rapid.IntRange(0, 2).Draw(t, "ranges") {
				o := shard.BatchOp{Kind: shard.KindDeleteRange}
				o.Key, o.End = drawRange(t)
				if rapid.IntRange(0, 2).Draw(t, "scan") > 0 {
					o.Kind, o.Reverse, o.KeysOnly, o.Limit = shard.KindScan, rapid.Bool().Draw(t, "reverse"), rapid.Bool().Draw(t, "keys only"), uint64(rapid.IntRange(0, 3).Draw(t, "rows"))
				}
				at := rapid.IntRange(0, len(ops)).Draw(t, "place")
				more := slices.Insert(slices.Clone(ops), at, o)
				if (&shard.Command{Kind: shard.KindBatch, Then: more}).Check() == nil { // else a key is written twice
					ops = more
				}
			}
			return ops
		}
		c.Then, c.Else = draw(), draw()
		if len(c.Compares) == 0 && len(c.Then)+len(c.Else) == 0 {
			c.Then = batchOps("?b")
		}
	}
	// The session may not know the newest revision.
	c.StartRevision = m.last - min(m.last, shard.Revision(rapid.SampledFrom([]int{0, 0, 0, 1, 3}).Draw(t, "unheard")))
	*made = append(*made, c)
	return c, uint64(len(*made) - 1)
}
