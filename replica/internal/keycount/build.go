package keycount

import (
	"bytes"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

const (
	// pendingBytesMax bounds the changes that wait for the end of a build. With more the build fails.
	pendingBytesMax = 4 << 20
	// pendingChangeBytes is the memory of such a change besides its key.
	pendingChangeBytes = 48
)

// Build makes segments of the first keys of a span. It belongs to one step at a time.
type Build struct {
	Span  shard.Span // to read; it lies in one segment of the index
	Floor shard.Revision

	segmentKeys int
	segments    []segment // so far; the budget does not know them
	added       int       // keys in the last of them, deleted ones included

	// Guarded by Index.mu:
	pending      []pendingChange
	pendingSizes []pendingSize
	pendingBytes int
}

// pendingChange is a change that the view of a build lacks.
type pendingChange struct {
	key    []byte
	change change
}

// pendingSize is a write that the view of a build lacks.
type pendingSize struct {
	key   []byte
	entry entry
}

// NeedsBuild reports whether BeginBuild would find work, once the build that may be under way has ended.
func (x *Index) NeedsBuild() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	sum := x.summarize()
	return !x.stalled && (sum.incomplete || sum.oversized)
}

// Incomplete reports whether a count of the whole span would wait for a build.
func (x *Index) Incomplete() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return !x.stalled && x.summarize().incomplete
}

func (x *Index) needsBuild(s *segment) bool {
	return !x.stalled && (!s.built || x.isOversized(s))
}

func (x *Index) isOversized(s *segment) bool { return s.keys > 2*x.segmentKeys }

func (x *Index) firstToBuild() int {
	return slices.IndexFunc(x.segments, func(s segment) bool { return x.needsBuild(&s) })
}

// BeginBuild begins a build at the key wanted if that is in no built segment, else at the first segment that needs one. wanted may be
// nil, and is not kept. It returns nil if nothing needs a build, or if one is under way. The caller ends the build by EndBuild or
// AbandonBuild.
func (x *Index) BeginBuild(wanted []byte, gcThreshold shard.Revision) *Build {
	x.mu.Lock()
	defer x.mu.Unlock()
	i := x.firstToBuild()
	if i < 0 || x.build != nil {
		return nil
	}
	start := x.segments[i].start
	if k := x.find(wanted); k >= 0 && !x.segments[k].built {
		i, start = k, bytes.Clone(wanted)
	}
	x.build = &Build{Span: shard.Span{Start: start, End: x.endOf(i)}, Floor: gcThreshold, segmentKeys: x.segmentKeys,
		segments: []segment{{start: start, built: true, floor: gcThreshold, sizes: newSample()}}}
	x.updateHashMax()
	return x.build
}

// Add adds the next key of the span. It does not keep h.
func (b *Build) Add(h *storage.KeyHistory) {
	if b.added == b.segmentKeys {
		b.segments, b.added = append(b.segments, segment{start: bytes.Clone(h.Key), built: true, sizes: newSample()}), 0
	}
	b.added++
	s := &b.segments[len(b.segments)-1]
	s.floor = max(s.floor, h.Floor)
	if h.Live {
		s.keys++
		s.sizes.add(newEntry(h.Key, h.Bytes), nil)
	}
	for i, rev := range h.Flips {
		s.changes = append(s.changes, newChange(rev, h.Live == (i%2 == 0)))
	}
}

// remember keeps a change for the end of the build. It reports false if there are too many.
func (b *Build) remember(key []byte, c change) bool {
	if b.Span.Contains(key) {
		b.pending = append(b.pending, pendingChange{bytes.Clone(key), c})
		b.pendingBytes += pendingChangeBytes + len(key)
	}
	return b.pendingBytes <= pendingBytesMax
}

// rememberSize is remember for the size of a key.
func (b *Build) rememberSize(key []byte, e entry) bool {
	if b.Span.Contains(key) {
		b.pendingSizes = append(b.pendingSizes, pendingSize{bytes.Clone(key), e})
		b.pendingBytes += pendingChangeBytes + len(key)
	}
	return b.pendingBytes <= pendingBytesMax
}

// AbandonBuild ends a build that could not read its keys. No other begins until Trim.
func (x *Index) AbandonBuild(b *Build) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.build == b {
		x.build, x.stalled = nil, true
	}
}

// EndBuild puts the segments of a build into the index. resume is the first key that the build has not read, or nil; the index keeps
// it. If the index was narrowed or closed since BeginBuild, the build has no effect.
func (x *Index) EndBuild(b *Build, resume []byte) {
	for i := range b.segments { // before the lock, for which Record may wait
		slices.Sort(b.segments[i].changes)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.build != b {
		return
	}
	x.build = nil
	i, segments := x.find(b.Span.Start), b.segments
	if start := x.segments[i].start; !bytes.Equal(start, b.Span.Start) {
		segments = slices.Insert(segments, 0, segment{start: start})
	}
	if resume != nil {
		segments = append(segments, segment{start: resume})
	}
	x.touchBuilt(segments)
	x.replace(i, segments)
	for _, p := range b.pending {
		if s := &x.segments[x.find(p.key)]; s.built {
			s.record(p.change, x.budget)
		}
	}
	for _, p := range b.pendingSizes {
		if s := &x.segments[x.find(p.key)]; s.built {
			s.sizes.set(p.entry, x.budget)
		}
	}
	x.updateHashMax()
}

// replace replaces segment i by others, which the budget does not know yet.
func (x *Index) replace(i int, segments []segment) {
	x.release(&x.segments[i])
	for k := range segments {
		s := &segments[k]
		x.budget.segmentBytes.Add(int64(s.fixedBytes()))
		if !s.built {
			continue
		}
		before := s.sizes.rule
		s.adoptChanges(x.budget)
		s.sizes.adopt(x.budget)
		if s.sizes.rule != before {
			x.touch(s, shapeRecord)
		}
	}
	x.segments = slices.Replace(x.segments, i, i+1, segments...)
}
