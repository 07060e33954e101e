package storage

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/shard"
)

// Garbage collection removes versions that no request can read any more. Reads below the GC
// threshold are refused, so per key
//
//   - versions above the threshold stay;
//   - the newest version at or below the threshold stays, because a read at the threshold
//     returns it. If it is a tombstone it goes: the key is absent with it and without it;
//   - older versions go;
//   - markers do not count as versions here. At or below the threshold they go. The version
//     that a marker above the threshold refers to is above it too, or is the newest one
//     at or below it, and stays.
//
// Deletions of different keys are independent. Those of one key are not: if only the
// tombstone were deleted, an older version could be read again. So all garbage of a key is
// deleted together. If a key has too much of it, markers that shadow nothing are deleted
// first, or the oldest versions, and the tombstone last.
//
// The oldest versions of a key that has thousands are deleted as a range. Pebble would pass single
// deletions one by one until it compacts them: in a get if the key is deleted, and in each reverse scan.

// GarbageOptions define which versions View.Garbage reads, and how many.
type GarbageOptions struct {
	Span        shard.Span     // in the user keyspace
	GCThreshold shard.Revision // the lowest revision that can still be read
	VisitsMax   int            // versions to read before no further key is begun; at least 1
	DeletesMax  int            // versions to collect one by one; at least 1
	// WrittenFrom, unless it is 0, leaves out the keys that have no version at or above it, also from all counts.
	// Tables and blocks without such a version are not read.
	WrittenFrom shard.Revision
}

// Garbage is the garbage of a part of a span.
//
// Invariant: deleting all of it changes no read at or above the GC threshold, whatever other
// garbage is deleted or not.
type Garbage struct {
	keys []byte // the versions' keys in the engine, one after the other
	ends []int  // of each key in keys
	long []bool // for each key: the version may have a header copy

	tombstones []collectedRange // that were the newest versions of their keys at the threshold

	oldest         keyBounds // of the oldest versions of one key
	oldestVersions int
	oldestLong     bool // one of them may have a header copy

	// Resume is the Start of the next part, or nil if the end of the span was reached.
	Resume  []byte
	Visited int // versions read; long runs of them above the threshold are skipped
	Kept    int // versions read that are not garbage
	// Keys counts the keys that have a value, Bytes their size and that of the newest values, as View.Sizes does.
	Keys, Bytes uint64
	Deleted     DeletedKeys
	// MoreLater is false if no higher threshold makes garbage of the versions that stay.
	MoreLater bool
}

// DeletedKeys counts the keys whose newest version is a tombstone above the GC threshold.
type DeletedKeys struct {
	Keys  uint64
	UpTo  shard.Revision // all their versions are garbage once the threshold reaches it
	Bytes uint64         // of the keys and the values that they have at the threshold
}

// Add adds other keys.
func (d *DeletedKeys) Add(other DeletedKeys) {
	d.Keys, d.UpTo = d.Keys+other.Keys, max(d.UpTo, other.UpTo)
	d.Bytes += other.Bytes
}

// Deletes returns the number of versions to delete.
func (g *Garbage) Deletes() int { return len(g.ends) + g.oldestVersions }

// HasTombstones reports whether g has the last trace of a deleted key. See Collected.
func (g *Garbage) HasTombstones() bool { return len(g.tombstones) > 0 }

// DeleteGarbage stages the deletion of g. The batch must be committed before a snapshot of the
// shard is installed. The snapshot may hold older versions that were deleted here before,
// which are not in g: without their tombstone they could be read.
func (b *Batch) DeleteGarbage(g *Garbage) {
	start := 0
	for i, end := range g.ends {
		b.delete(g.keys[start:end])
		if g.long[i] && b.engine.hasHeaderCopies() {
			b.delete(appendHeaderCopyKey(nil, g.keys[start:end]))
		}
		start = end
	}
	if g.oldestLong {
		b.deleteData(g.oldest.lower, g.oldest.upper)
	} else if g.oldestVersions > 0 {
		b.deleteRange(g.oldest.lower, g.oldest.upper)
	}
}

// Garbage collects garbage from the beginning of a span. The caller owns the result. It
// panics if the options are out of their bounds.
func (v *View) Garbage(o GarbageOptions) (Garbage, error) {
	if !versioned(o.Span.Start) || o.VisitsMax < 1 || o.DeletesMax < 1 {
		panic(fmt.Sprintf("storage: garbage of %+v", o))
	}
	if err := v.prepareSpan(o.Span); err != nil {
		return Garbage{}, err
	}
	s := gcScan{view: v, options: o}
	if o.WrittenFrom != 0 {
		recent := v.between(o.WrittenFrom, shard.MaxRevision-1, false)
		err := errors.Join(s.collectWritten(recent), recent.Close(), v.it.Error())
		return s.garbage, err
	}
	for s.valid = v.it.First(); s.valid; {
		key, rev, err := parseDataKey(v.it.Key())
		if err != nil {
			return Garbage{}, err
		}
		if s.garbage.Visited >= o.VisitsMax {
			s.garbage.Resume = bytes.Clone(key)
			return s.garbage, nil
		}
		s.current = append(s.current[:0], key...)
		if err := s.collectKey(rev); err != nil {
			return Garbage{}, err
		}
		if s.garbage.Resume != nil {
			return s.garbage, nil
		}
	}
	return s.garbage, v.it.Error()
}

// gcScan collects one Garbage.
type gcScan struct {
	view       *View
	options    GarbageOptions
	garbage    Garbage
	valid      bool   // the iterator is at a version
	current    []byte // the current key
	seekBuffer []byte
}

// collectWritten collects the keys that have a version from WrittenFrom on. recent only names them: it lacks their
// older versions.
func (s *gcScan) collectWritten(recent *View) error {
	if err := recent.prepareSpan(s.options.Span); err != nil {
		return err
	}
	for ok := recent.it.First(); ok && s.garbage.Resume == nil; ok = recent.it.NextPrefix() {
		key, rev, err := parseDataKey(recent.it.Key())
		if err != nil {
			return err
		}
		if s.garbage.Visited >= s.options.VisitsMax {
			s.garbage.Resume = bytes.Clone(key)
			break
		}
		s.garbage.Visited++
		if rev < s.options.WrittenFrom {
			continue
		}
		s.current = append(s.current[:0], key...)
		s.seekBuffer = appendDataKey(s.seekBuffer[:0], key)
		s.valid = s.view.it.SeekGE(s.seekBuffer)
		found, newest, err := s.atCurrentKey()
		if found && err == nil {
			err = s.collectKey(newest)
		}
		if err != nil {
			return err
		}
	}
	return recent.it.Error()
}

// collectKey reads the versions of the current key, newest first. The iterator is at the
// newest one, rev, and ends up at the next key. If the key's garbage does not fit,
// collectKey sets Resume.
func (s *gcScan) collectKey(rev shard.Revision) error {
	threshold := s.options.GCThreshold
	first := len(s.garbage.ends)     // where the key's garbage begins
	findValue := true                // the version with the key's newest value was not read yet
	var valueRevision shard.Revision // of that version, if a marker refers to it
	shadowed := false                // the newest version at or below the threshold was read
	var live shard.Revision          // of that version, unless it is a tombstone
	var deleted DeletedKeys
	kept, above, liveBytes := 0, 0, 0
	for same := true; same; {
		s.garbage.Visited++
		garbage := shadowed
		if findValue || !shadowed && rev <= threshold {
			o, err := s.view.outline(s.current, rev)
			if err != nil {
				return err
			}
			if findValue && !o.tombstone {
				liveBytes = len(s.current) + o.valueBytes
			}
			switch {
			case rev > threshold:
				if o.tombstone && !o.marker {
					deleted = DeletedKeys{Keys: 1, UpTo: rev}
				}
			case o.marker:
				garbage = true
			default:
				shadowed, garbage = true, o.tombstone
				if !garbage {
					live = rev
					deleted.Bytes = deleted.Keys * uint64(len(s.current)+o.valueBytes)
				} else {
					key := bytes.Clone(shortKey(s.current))
					s.garbage.tombstones = append(s.garbage.tombstones, collectedRange{key, key, rev})
				}
			}
			findValue, valueRevision = findValue && o.valueRevision != 0, o.valueRevision
		}
		switch {
		case !garbage:
			kept++
		case len(s.garbage.ends) == s.options.DeletesMax:
			return s.endWithinKey(first, shadowed, live)
		default:
			s.add()
		}
		if shadowed || rev <= threshold {
			s.valid = s.view.it.Next()
		} else {
			above++
			target := threshold
			if findValue {
				target = max(target, valueRevision)
			}
			s.valid = s.nextAbove(above, target)
		}
		var err error
		if same, rev, err = s.atCurrentKey(); err != nil {
			return err
		}
	}
	s.garbage.Kept += kept
	if kept > 1 || (kept == 1 && liveBytes == 0) {
		s.garbage.MoreLater = true
	}
	s.garbage.Deleted.Add(deleted)
	if liveBytes > 0 {
		s.garbage.Keys++
		s.garbage.Bytes += uint64(liveBytes)
	}
	return nil
}

// nextAbove moves on from a version above the threshold. Most keys have few of these; after
// versionsSkipped steps it seeks to target, the next version whose header matters.
func (s *gcScan) nextAbove(above int, target shard.Revision) bool {
	if above%(versionsSkipped+1) != 0 {
		return s.view.it.Next()
	}
	s.seekBuffer = appendVersionKey(s.seekBuffer[:0], s.current, target)
	return s.view.it.SeekGE(s.seekBuffer)
}

// atCurrentKey reports whether the iterator is still at a version of the current key, and
// returns its revision.
func (s *gcScan) atCurrentKey() (bool, shard.Revision, error) {
	if !s.valid {
		return false, 0, s.view.it.Error()
	}
	key, rev, err := parseDataKey(s.view.it.Key())
	return bytes.Equal(key, s.current), rev, err
}

// endWithinKey ends the part at a key whose garbage does not fit any more. The next part
// begins with that key.
//
// If other keys have garbage in this part, nothing of the key is deleted now. Otherwise
// the key alone has too much garbage, and a portion is deleted. If markers alone are too
// many, these are deleted: nothing older depends on them. Otherwise the oldest versions are
// deleted, up to the live one or, if there is none, to the tombstone.
func (s *gcScan) endWithinKey(first int, shadowed bool, live shard.Revision) error {
	s.garbage.Resume = bytes.Clone(s.current)
	if first == 0 && !shadowed {
		return nil
	}
	s.truncate(first)
	if first > 0 {
		return nil
	}
	// The next key after the current one is a zero byte longer.
	s.seekBuffer = appendDataKey(s.seekBuffer[:0], append(s.current, 0))
	if s.options.DeletesMax >= rangeVersionsMin {
		return s.collectOldest(bytes.Clone(s.seekBuffer), live)
	}
	it := s.view.it
	for ok := it.SeekLT(s.seekBuffer); ok && len(s.garbage.ends) < s.options.DeletesMax; ok = it.Prev() {
		_, rev, err := parseDataKey(it.Key())
		if err != nil {
			return err
		}
		if rev == live {
			break
		}
		s.garbage.Visited++
		s.add()
	}
	return it.Error()
}

// Bounds of the versions in one range deletion. Many short ranges would slow down all reads of the memtable.
const (
	rangeVersionsMin = 1000
	rangeVersionsMax = 64 << 10
)

// collectOldest collects the oldest versions of the current key, which end at upper, as a range. They are
// below the live one, and not above the threshold.
func (s *gcScan) collectOldest(upper []byte, live shard.Revision) error {
	g, it := &s.garbage, s.view.it
	g.oldest.upper = upper
	for s.valid = it.SeekLT(upper); g.oldestVersions < rangeVersionsMax; s.valid = it.Prev() {
		same, rev, err := s.atCurrentKey()
		if err != nil || !same || rev == live || rev > s.options.GCThreshold {
			return err
		}
		g.oldest.lower = append(g.oldest.lower[:0], it.Key()...)
		g.oldestLong = g.oldestLong || s.view.mayHaveHeaderCopy()
		g.oldestVersions++
		g.Visited++
	}
	return nil
}

// add adds the version at the iterator to the garbage.
func (s *gcScan) add() {
	s.garbage.keys = append(s.garbage.keys, s.view.it.Key()...)
	s.garbage.ends = append(s.garbage.ends, len(s.garbage.keys))
	s.garbage.long = append(s.garbage.long, s.view.mayHaveHeaderCopy())
}

// truncate keeps the first n versions of the garbage.
func (s *gcScan) truncate(n int) {
	s.garbage.ends, s.garbage.long = s.garbage.ends[:n], s.garbage.long[:n]
	end := 0
	if n > 0 {
		end = s.garbage.ends[n-1]
	}
	s.garbage.keys = s.garbage.keys[:end]
}
