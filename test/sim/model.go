package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// model is the expected content of all user keys, derived from the logs alone and in the simplest
// way: it keeps every version forever. What replicas make of a log, and what clients read at any
// revision, is compared with it.
type model struct {
	keys     []string // every key that was ever written, in order
	versions map[string][]version
}

// version is the state of a key from a revision on: a value, or a tombstone (found is false).
type version struct {
	revision shard.Revision
	found    bool
	value    string
	meta     shard.KeyMeta  // as storage.VersionHeader has it
	attached shard.Revision // likewise its AttachRevision
	// marker is not 0 if this is the marker of an operation that changed nothing; marker is its
	// revision. revision and found then describe the version that the operation saw, and value is
	// empty.
	marker shard.Revision
}

// ownRevision returns the revision at which the version or marker was written.
func (v version) ownRevision() shard.Revision {
	if v.marker != 0 {
		return v.marker
	}
	return v.revision
}

// asRead returns what the history records of a version that was read.
func (v version) asRead() version {
	v.meta, v.attached = shard.KeyMeta{}, 0
	return v
}

func newModel() *model { return &model{versions: make(map[string][]version)} }

// writeMarker adds a marker that refers to the current version of a key.
func (m *model) writeMarker(key string, rev shard.Revision) {
	now := m.get(key, rev)
	m.write(key, version{revision: now.revision, found: now.found, marker: rev})
}

// write adds a version, and gives it its create revision and version number.
// The caller guarantees that revisions of a key increase.
func (m *model) write(key string, v version) {
	if m.versions[key] == nil {
		i, _ := slices.BinarySearch(m.keys, key)
		m.keys = slices.Insert(m.keys, i, key)
	}
	switch before := m.get(key, v.revision); {
	case v.marker != 0:
	case v.found && before.found:
		v.meta.CreateRevision, v.meta.Version = before.meta.CreateRevision, before.meta.Version+1
	case v.found:
		v.meta.CreateRevision, v.meta.Version = v.revision, 1
	case before.found:
		v.meta.Version = 1
	}
	m.versions[key] = append(m.versions[key], v)
}

// get returns the state of a key at a revision. A key without a value, or with a tombstone, is
// the zero version.
func (m *model) get(key string, rev shard.Revision) version {
	all := m.versions[key]
	i := slices.IndexFunc(all, func(v version) bool { return v.ownRevision() > rev })
	if i < 0 {
		i = len(all)
	}
	if i == 0 || !all[i-1].found {
		return version{}
	}
	if v := all[i-1]; v.marker != 0 {
		return m.get(key, v.revision)
	}
	return all[i-1]
}

// required returns the versions of a key that a replica must hold once it has applied up to the
// last revision: those above the GC threshold, and the newest one at or below it that is neither
// a marker nor a tombstone.
func (m *model) required(key string, gcThreshold, last shard.Revision) []version {
	all := m.versions[key]
	all = all[:countUpTo(all, last)]
	below := countUpTo(all, gcThreshold)
	visible := all[below:]
	if i := lastWrite(all[:below]); i >= 0 && all[i].found {
		visible = append([]version{all[i]}, visible...)
	}
	return visible
}

// lastWrite returns the index of the newest version that is not a marker, or -1.
func lastWrite(all []version) int {
	i := len(all) - 1
	for i >= 0 && all[i].marker != 0 {
		i--
	}
	return i
}

func countUpTo(all []version, rev shard.Revision) int {
	n, _ := slices.BinarySearchFunc(all, rev+1, func(v version, r shard.Revision) int { return cmp.Compare(v.ownRevision(), r) })
	return n
}

// modelResult is the expected result of a batch or a delete-range, and the keys that it changes.
type modelResult struct {
	result  shard.Result
	changes map[string]version
	swept   []string // of a batch: the keys that its large deletes remove, in order
	nextKey string   // of a delete-range: the first key left in its span, or ""
}

// batch evaluates a batch on the state before rev.
func (m *model) batch(c *shard.Command, rev shard.Revision) modelResult {
	out := modelResult{changes: make(map[string]version)}
	out.result.Found = true
	for i := range c.Compares {
		if !m.holds(&c.Compares[i], rev-1) {
			out.result.Found = false
		}
	}
	ops := c.Then
	if !out.result.Found {
		ops = c.Else
	}
	for i := range ops {
		o := &ops[i]
		res, own := shard.Result{Revision: rev}, rev+shard.Revision(o.Offset)
		switch o.Kind {
		case shard.KindPut:
			out.changes[string(o.Key)] = version{revision: own, found: true, value: string(o.Value), meta: m.get(string(o.Key), rev-1).meta.AfterPut(own, o.Lease)}
		case shard.KindAdd:
			if res = m.add(o, rev, &out); res.AddFailed {
				return failedAdd(out.result.Found, ops, i, res)
			}
			if c.DeletesAll() { // its caller reads the sum
				res = shard.Result{Revision: rev}
			}
		case shard.KindAppend:
			key := fmt.Sprintf("%s%019d-%05d%s", o.Prefix(), rev, o.Position, o.Suffix)
			out.changes[key] = version{revision: rev, found: true, value: string(o.Value), meta: shard.KeyMeta{Lease: o.Lease}}
		case shard.KindDelete:
			out.changes[string(o.Key)] = version{revision: own}
		case shard.KindScan:
			res = m.scan(o, rev-1)
		case shard.KindDeleteAll:
			m.deleteAll(o, rev, &out)
		case shard.KindDeleteIfPresent:
			if m.get(string(o.Key), rev-1).found {
				out.changes[string(o.Key)] = version{revision: rev}
			} else {
				res = shard.Result{}
			}
		case shard.KindDeleteLeased:
			res = shard.Result{}
			if v := m.get(string(o.Key), rev-1); v.meta.Lease == o.Lease && v.attachedAt() <= o.Revision {
				out.changes[string(o.Key)], res = version{revision: rev}, shard.Result{Revision: rev, Count: 1}
			}
		default:
			v, written := out.changes[string(o.Key)]
			if !written {
				v = m.get(string(o.Key), rev-1)
			}
			res = shard.Result{}
			if v.found {
				res = shard.Result{Found: true, Value: []byte(v.value), Revision: v.revision, KeyMeta: v.meta}
			}
		}
		out.result.Results = append(out.result.Results, res)
	}
	if len(out.changes) > 0 || c.DeletesAll() {
		out.result.Revision = rev
	}
	slices.Sort(out.swept)
	return out
}

// deleteAll evaluates a large delete within a batch.
func (m *model) deleteAll(o *shard.BatchOp, rev shard.Revision, out *modelResult) {
	for _, key := range m.keysIn(spanOf(o)) {
		v := m.get(key, rev-1)
		if v.found && !out.changesKey(key) && (o.Lease == 0 || v.meta.Lease == o.Lease && v.attachedAt() <= o.Revision) {
			out.changes[key], out.swept = version{revision: rev}, append(out.swept, key)
		}
	}
}

// keysIn returns the keys of a span that were ever written.
func (m *model) keysIn(span shard.Span) []string {
	first, _ := slices.BinarySearch(m.keys, string(span.Start))
	end, _ := slices.BinarySearch(m.keys, string(span.End))
	return m.keys[first:end]
}

// compareHolds reports whether a compare holds for the state of its key.
func compareHolds(x *shard.Compare, v version) bool {
	switch x.Kind {
	case shard.CompareValue:
		return v.found && v.value == string(x.Value)
	case shard.CompareRevision:
		return v.found && v.revision == x.Revision
	case shard.CompareAbsent:
		return !v.found
	case shard.ComparePresent:
		return v.found
	case shard.ComparePredicate: // on the revision: histories have no other numbers of a key
		if !v.found {
			return x.Predicate.Accepts&shard.Missing != 0
		}
		return x.Predicate.Accepts&shard.OrderOf(int64(v.revision), x.Predicate.Number) != 0
	}
	panic(fmt.Sprintf("a compare of kind %d", x.Kind))
}

// deleteRange evaluates a delete-range on the state before rev.
func (m *model) deleteRange(c *shard.Command, rev shard.Revision) modelResult {
	out := modelResult{changes: make(map[string]version)}
	span := shard.Span{Start: c.Start, End: c.End}
	for _, key := range m.keys {
		if !span.Contains([]byte(key)) || !m.get(key, rev-1).found {
			continue
		}
		if out.result.Count == c.Limit {
			out.nextKey = key
			break
		}
		out.result.Count++
		out.result.Revision = rev
		out.result.Resume = append([]byte(key), 0)
		out.changes[key] = version{revision: rev}
	}
	return out
}

// differs returns how a result differs from the expected one, or "". A delete-range that has
// reached its limit need not know whether it reached the end.
func (want *modelResult) differs(kind shard.Kind, got *shard.Result) string {
	w := &want.result
	switch {
	case got.Revision != w.Revision:
		return fmt.Sprintf("its revision is %d, not %d", got.Revision, w.Revision)
	case kind == shard.KindDeleteRange:
		return want.differsInRange(got)
	case got.Found != w.Found:
		return fmt.Sprintf("its compares held: %v, not %v", got.Found, w.Found)
	case len(got.Results) != len(w.Results):
		return fmt.Sprintf("it has %d results, not %d", len(got.Results), len(w.Results))
	}
	for i := range w.Results {
		if g, w := &got.Results[i], &w.Results[i]; !sameResult(g, w) {
			return fmt.Sprintf("result %d has revision %d, %+v and %q, not %d, %+v and %q", i, g.Revision, g.KeyMeta, trimPadding(string(g.Value)), w.Revision, w.KeyMeta, trimPadding(string(w.Value)))
		}
	}
	return ""
}

func (want *modelResult) differsInRange(got *shard.Result) string {
	w := &want.result
	switch {
	case got.Count != w.Count:
		return fmt.Sprintf("it removed %d keys, not %d", got.Count, w.Count)
	case got.Resume == nil && want.nextKey != "":
		return fmt.Sprintf("it reports the end although %q is left", want.nextKey)
	case got.Resume != nil && bytes.Compare(got.Resume, w.Resume) < 0:
		return fmt.Sprintf("it resumes at %q, not after what it removed, at %q", got.Resume, w.Resume)
	case got.Resume != nil && want.nextKey != "" && string(got.Resume) > want.nextKey:
		return fmt.Sprintf("it resumes at %q, after %q, which is left", got.Resume, want.nextKey)
	}
	return ""
}
