package repository

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// A Timestamp says that every write up to Revision had begun at Time. Its writer asks for the newest
// revision, and then reads the clock.
type Timestamp struct {
	Revision shard.Revision
	Time     time.Time
}

// Events describes an events file.
type Events struct {
	// The file has all events above After, up to UpTo. The two are equal if it has only timestamps.
	After, UpTo shard.Revision
	Timestamps  []Timestamp // in the order in which they were taken; none is above UpTo
	Counter     uint64      // of the cluster's record of the backup, or 0
}

// eventsFile is the payload of an events file.
type eventsFile struct {
	batch
	overflow   []overflowName // their events precede those of the batch
	timestamps []Timestamp
	counter    uint64
	witnessed  []fileName // the newest manifest and state files that were durable before this file
}

// appendTrailer appends what follows the batch.
func (f eventsFile) appendTrailer(b []byte) []byte {
	b = appendList(b, f.overflow, func(b []byte, n overflowName) []byte { return codec.AppendUvarints(b, uint64(n.upTo), uint64(n.id)) })
	b = appendList(b, f.timestamps, func(b []byte, t Timestamp) []byte {
		return codec.AppendUvarints(b, uint64(t.Revision), uint64(instantOf(t.Time)))
	})
	b = binary.AppendUvarint(b, f.counter)
	return appendList(b, f.witnessed, func(b []byte, n fileName) []byte { return codec.AppendBytes(b, n.path()) })
}

func decodeEvents(r *codec.Reader) eventsFile {
	return eventsFile{
		batch:      decodeOverflow(r),
		overflow:   readList(r, func(r *codec.Reader) overflowName { return overflowName{readRevision(r), fileID(r.Uvarint())} }),
		timestamps: readList(r, func(r *codec.Reader) Timestamp { return Timestamp{readRevision(r), readInstant(r).asTime()} }),
		counter:    r.Uvarint(),
		witnessed: readList(r, func(r *codec.Reader) fileName {
			name := parseName(string(r.Bytes()))
			if name == nil {
				r.Fail("it names a file of no known kind")
			}
			return name
		}),
	}
}

// An eventsEntry is an events file in a listing. A week has 600,000 of them, so it has no pointers.
type eventsEntry struct {
	eventsName
	size int64
}

// A stretch is events files without a gap between them, in the order of their names.
type stretch struct {
	after, upTo shard.Revision
	files       []eventsEntry
}

// stretchesOf divides files, which are in the order of their names, at the gaps.
func stretchesOf(files []eventsEntry) (stretches []stretch) {
	for len(files) > 0 {
		s, n := stretch{after: files[0].after, upTo: files[0].upTo}, 1
		for ; n < len(files) && files[n].after <= s.upTo; n++ {
			s.upTo = max(s.upTo, files[n].upTo)
		}
		s.files, files = files[:n], files[n:]
		stretches = append(stretches, s)
	}
	return stretches
}

func (s stretch) contains(r shard.Revision) bool { return s.after <= r && r <= s.upTo }

// cover returns few files that have the events above after, up to upTo, in order. It uses none of the
// excluded ones. It reports false if the others do not suffice.
func (s stretch) cover(after, upTo shard.Revision, excluded []eventsName) (files []eventsEntry, ok bool) {
	for rest := s.files; after < upTo; {
		var best eventsEntry
		for ; len(rest) > 0 && rest[0].after <= after; rest = rest[1:] {
			if rest[0].upTo > best.upTo && !slices.Contains(excluded, rest[0].eventsName) {
				best = rest[0]
			}
		}
		if best.upTo <= after {
			return nil, false
		}
		files, after = append(files, best), best.upTo
	}
	return files, true
}

// compareEnds orders events files by how far they reach.
func compareEnds(a, b eventsEntry) int {
	return cmp.Or(cmp.Compare(a.upTo, b.upTo), cmp.Compare(a.time, b.time))
}

// lastTimed returns the file with timestamps that reaches farthest. Its time is 0 if there is none.
func lastTimed(files []eventsEntry) (last eventsEntry) {
	for _, f := range files {
		if f.time != 0 && compareEnds(f, last) > 0 {
			last = f
		}
	}
	return last
}

func (c *Chain) readEvents(ctx context.Context, name eventsName) (eventsFile, error) {
	return readFile(ctx, c.repository, fullName(c.ID, name), decodeEvents)
}
