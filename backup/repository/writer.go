package repository

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A Writer adds files to a chain. It is safe for concurrent use, and other Writers may add to the same chain.
//
// Files of keys and events are sealed first and put then, so that the caller can wait for a rate limit
// in between, and can repeat a Put for as long as it likes:
//
//	file, err := w.SealEvents(builder, events, leases)
//	err = w.Put(ctx, file)
//	builder.Reset()
//
// The leases are those of Builder.Leases that have not ended; others are ignored. Sealing takes the
// Builder's content, also if it fails.
type Writer struct {
	repository *Repository
	chain      ChainID
	time       instant // of the last timestamp, or 0; owned by MarkSetbacks

	mu struct {
		sync.Mutex
		state    stateFiles                   // the newest durable ones
		digests  map[string][sha256.Size]byte // of the sections that this Writer has written
		manifest manifestName                 // the newest whole one, or zero
		partial  manifestName                 // this Writer's last one, or zero
		begun    map[string]bool              // the optional sections of which the chain may have a file

		stateWrites int
	}
}

func (r *Repository) newWriter(chain ChainID) *Writer {
	w := &Writer{repository: r, chain: chain}
	w.mu.state, w.mu.digests, w.mu.begun = stateFiles{}, map[string][sha256.Size]byte{}, map[string]bool{}
	return w
}

// NewChain returns a Writer for a new chain, which exists from its first file on.
func (r *Repository) NewChain(ctx context.Context, now time.Time) (*Writer, error) {
	ids, err := r.chainIDs(ctx)
	if err != nil {
		return nil, err
	}
	number := 0
	for _, id := range ids {
		number = max(number, id.number())
	}
	return r.newWriter(r.tag(newChainID(number+1, now))), nil
}

// Writer returns a Writer that continues the chain.
func (c *Chain) Writer() *Writer {
	w := c.repository.newWriter(c.ID)
	w.mu.state, w.time = c.stateAt(shard.MaxRevision, lastInstant), lastTimed(c.events).time
	if n := len(c.FullBackups); n > 0 {
		w.mu.manifest = c.FullBackups[n-1].name
	}
	return w
}

// Chain returns the chain that is written.
func (w *Writer) Chain() ChainID { return w.chain }

// Put writes a file durably. It may be repeated.
func (w *Writer) Put(ctx context.Context, f File) error {
	return w.repository.location.Put(ctx, f.Name, f.content)
}

// MarkSetbacks writes a mark wherever the next timestamps of the chain go back. It precedes their events file. Calls must
// not overlap.
func (w *Writer) MarkSetbacks(ctx context.Context, timestamps []Timestamp) error {
	for _, t := range timestamps {
		if mark := (setbackName{t.Revision, w.time, instantOf(t.Time), newFileID()}); mark.to < mark.from {
			if err := w.write(ctx, mark, newPayload()); err != nil {
				return err
			}
		}
		w.time = instantOf(t.Time)
	}
	return nil
}

// SealEvents makes an events file. The overflow files of the Builder must be durable before it is put.
func (w *Writer) SealEvents(b *Builder, e Events, leases []Lease) (File, error) {
	name, highest := eventsName{after: e.After, upTo: e.UpTo, id: newFileID()}, max(e.After, b.highest)
	for _, t := range e.Timestamps {
		name.time, highest = max(name.time, instantOf(t.Time)), max(highest, t.Revision)
	}
	if highest > e.UpTo {
		return File{}, fmt.Errorf("an events file up to revision %d cannot have revision %d", e.UpTo, highest)
	}
	f := eventsFile{overflow: b.overflow, timestamps: e.Timestamps, counter: e.Counter, witnessed: w.witnessed()}
	return w.repository.seal(fullName(w.chain, name), f.appendTrailer(b.finish(leases)))
}

func (w *Writer) witnessed() (names []fileName) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, section := range slices.Sorted(maps.Keys(w.mu.state)) {
		names = append(names, w.mu.state[section])
	}
	if w.mu.manifest != (manifestName{}) {
		names = append(names, w.mu.manifest)
	}
	return names
}

// SealOverflow moves the events of a Builder into an overflow file, for a revision that is too large for one
// file. The Builder is empty then, has new memory, and remembers the file for SealEvents.
func (w *Writer) SealOverflow(b *Builder, leases []Lease) (File, error) {
	name := overflowName{upTo: b.highest, id: newFileID()}
	buffer := b.finish(leases)
	*b = Builder{highest: b.highest, overflow: append(b.overflow, name)}
	return w.repository.seal(fullName(w.chain, name), buffer)
}

// SealRange makes a range file of the full backup that began at start. The Builder has all keys of the span at
// the revision; the span's sizes are filled in. The Range may enter a manifest when the file is durable.
func (w *Writer) SealRange(b *Builder, start shard.Revision, span Span, revision shard.Revision, leases []Lease) (File, Range, error) {
	span = Span{Start: bytes.Clone(span.Start), End: bytes.Clone(span.End), Keys: b.rows, Bytes: b.bytes}
	r := Range{Span: span, Revision: revision, id: newFileID(), leased: len(b.leases) > 0}
	file, err := w.repository.seal(fullName(w.chain, rangeName{start, r.id}), b.finish(leases))
	r.fileBytes = int64(file.Size())
	return file, r, err
}

// WriteManifest completes a full backup. Its ranges, in any order, cover all keys. The events up to its
// highest revision and every section of state should be durable, or Verify reports them as missing.
func (w *Writer) WriteManifest(ctx context.Context, m Manifest) error {
	return w.writeManifest(ctx, m, manifestName{})
}

// WritePartialManifest records how far a full backup has come, for Chain.Unfinished. It also keeps Expire
// away from its files.
func (w *Writer) WritePartialManifest(ctx context.Context, m Manifest) error {
	return w.writeManifest(ctx, m, manifestName{partial: true})
}

func (w *Writer) writeManifest(ctx context.Context, m Manifest, name manifestName) error {
	w.mu.Lock()
	name.start, name.ranges, name.time, name.id = m.Start, uint64(len(m.Ranges)), instantOf(m.Time), newFileID()
	if m.Start == w.mu.manifest.start {
		name.time = max(name.time, w.mu.manifest.time+1) // the order holds if the clock goes back
	}
	w.mu.Unlock()

	sorted := ranges(slices.SortedFunc(slices.Values(m.Ranges), func(a, b Range) int { return bytes.Compare(a.Start, b.Start) }))
	if err := sorted.check(name); err != nil {
		return fmt.Errorf("the manifest of the full backup at revision %d: %w", m.Start, err)
	}
	if err := w.write(ctx, name, sorted.appendTo(newPayload())); err != nil {
		return err
	}

	w.mu.Lock()
	superseded := w.mu.partial
	if name.partial {
		w.mu.partial = name
	} else {
		w.mu.manifest, w.mu.partial = name, manifestName{}
	}
	w.mu.Unlock()
	if superseded.partial {
		_ = w.repository.location.Delete(ctx, fullName(w.chain, superseded)) // otherwise it expires
	}
	return nil
}

// WriteState writes a section, unless it equals what this Writer wrote last, or is an optional one that was always
// empty. at is taken after the section was read from the cluster. Calls for one section must not overlap.
func (w *Writer) WriteState(ctx context.Context, at Timestamp, s Section) error {
	section, buffer, err := s.encode()
	if err != nil {
		return err
	}
	digest := digestOf(s, buffer)
	w.mu.Lock()
	previous, unchanged := w.mu.state[section], w.mu.digests[section] == digest
	if o, optional := s.(optionalSection); optional {
		w.mu.begun[section] = w.mu.begun[section] || !o.isEmpty() || previous != stateName{}
		unchanged = unchanged || !w.mu.begun[section]
	}
	if !unchanged {
		delete(w.mu.digests, section) // a write that fails may take effect
	}
	w.mu.Unlock()
	if unchanged {
		return nil
	}

	name := stateName{section: section, revision: at.Revision, time: instantOf(at.Time), id: newFileID()}
	if name.revision == previous.revision {
		name.time = max(name.time, previous.time+1) // the order holds if the clock goes back
	}
	if err := w.write(ctx, name, buffer); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.state[section], w.mu.digests[section] = name, digest
	w.mu.stateWrites++
	return nil
}

// digestOf identifies the content of an encoded section. It ignores the changes that have led to a policy, because the
// next read of the same policy has none.
func digestOf(s Section, encoded []byte) [sha256.Size]byte {
	if p, ok := s.(Policy); ok && len(p.Changes) > 0 {
		p.Changes = nil
		_, encoded, _ = p.encode() // it has just succeeded
	}
	return sha256.Sum256(encoded)
}

// StateWrites returns how many files WriteState has written.
func (w *Writer) StateWrites() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.stateWrites
}

func (w *Writer) write(ctx context.Context, name fileName, buffer []byte) error {
	file, err := w.repository.seal(fullName(w.chain, name), buffer)
	if err != nil {
		return err
	}
	return w.Put(ctx, file)
}
