package sim

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// checkContent compares the content of every replica of a node with the logs, and with what other
// replicas held at the same applied index. It reads all data, so it runs at random moments and at
// the end.
func (ck *Checker) checkContent(node string, e *storage.Engine) {
	ck.eachState(e, func(r storage.ReplicaRecord, s *storage.ReplicaState) {
		if ck.installing[shardOnNode{node, r.Shard}] {
			return // a snapshot is being installed
		}
		v := e.NewView()
		defer v.Close()
		sum, rows, err := contentHash(v, s.Descriptor.Span)
		if err != nil {
			ck.Fail("%s shard %d: reading its content: %v", node, r.Shard, err)
			return
		}
		at := logIndex{r.Shard, s.Applied}
		mark := firstReport{fmt.Sprintf("%d keys, hash %016x", rows, sum), node}
		switch first, known := ck.contents[at]; {
		case !known:
			ck.contents[at] = mark
		case first.text != mark.text:
			ck.Fail("shard %d has different content at index %d: %s: %s; %s: %s", r.Shard, s.Applied, first.by, first.text, node, mark.text)
		}
		if s.Role.Number != 0 {
			ck.checkReplayed(node, v, s)
		} else if s.Descriptor.Span.Start[0] == shard.UserKeyspace && !s.Restoring() {
			ck.checkVersions(node, v, s)
		}
	})
}

// checkDisjoint rejects a store that has the state of two overlapping shards.
func (ck *Checker) checkDisjoint(node string, e *storage.Engine) {
	var held []shard.Descriptor
	ck.eachState(e, func(_ storage.ReplicaRecord, s *storage.ReplicaState) {
		for i := range held {
			if held[i].Span.Overlaps(s.Descriptor.Span) {
				ck.Fail("%s has states of two shards that overlap: %v and %v", node, held[i], s.Descriptor)
			}
		}
		held = append(held, s.Descriptor)
	})
}

// checkNoOrphans rejects data that no replica of the store covers. Data that a removed replica
// leaves behind would show up in a later replica of that span.
func (ck *Checker) checkNoOrphans(node string, e *storage.Engine) {
	var held []shard.Span
	ck.eachState(e, func(_ storage.ReplicaRecord, s *storage.ReplicaState) { held = append(held, s.Descriptor.Span) })
	v := e.NewView()
	defer v.Close()
	for _, span := range []shard.Span{shard.SystemSpan(), shard.UserSpan()} {
		for start := span.Start; start != nil; {
			rows, resume, err := v.Scan(storage.ScanOptions{Span: shard.Span{Start: start, End: span.End}, At: shard.MaxRevision, RowsMax: shard.PageRowsMax, BytesMax: shard.PageBytesMax})
			if err != nil {
				ck.Fail("%s: reading all of its data: %v", node, err)
				return
			}
			for i := range rows {
				if !slices.ContainsFunc(held, func(s shard.Span) bool { return s.Contains(rows[i].Key) }) {
					ck.Fail("%s holds key %q, which no replica on it covers", node, rows[i].Key)
					return
				}
			}
			start = bytes.Clone(resume)
		}
	}
}

// checkVersions compares every version of every key with the model. Versions above the GC
// threshold must be there, and so must the newest one at or below it unless it is a tombstone.
// Every other version must at least have been written. Which of those GC has removed differs
// between replicas.
func (ck *Checker) checkVersions(node string, v *storage.View, s *storage.ReplicaState) {
	m := ck.writes.model
	for _, key := range m.keysIn(s.Descriptor.Span) {
		held, err := heldVersions(v, key)
		if err != nil {
			ck.Fail("%s shard %d: reading the versions of %q: %v", node, s.Descriptor.ID, key, err)
			return
		}
		last, held := ck.writes.settled(s, key, held)
		if why := m.differs(key, held, s.GCThreshold, last); why != "" {
			ck.Fail("%s has wrong versions of %q in shard %d at index %d, with GC threshold %d: %s", node, key, s.Descriptor.ID, s.Applied, s.GCThreshold, why)
			return
		}
	}
}

// heldVersions returns all versions of a key in a store, oldest first.
func heldVersions(v *storage.View, key string) ([]version, error) {
	var held []version
	for at := shard.MaxRevision; ; {
		h, value, rev, found, err := v.VersionAt([]byte(key), at)
		if err != nil || !found {
			return held, err
		}
		x := version{revision: rev, found: !h.Tombstone, value: string(value), meta: h.KeyMeta,
			attached: h.AttachRevision}
		if h.Marker {
			x.revision, x.marker = h.ValueRevision, rev
		}
		held = append([]version{x}, held...)
		if rev <= 1 {
			return held, nil
		}
		at = rev - 1
	}
}

// differs returns how the stored versions of a key differ from those written up to the last
// revision, or "".
func (m *model) differs(key string, held []version, gcThreshold, last shard.Revision) string {
	written := m.versions[key]
	written = written[:countUpTo(written, last)]
	must := m.required(key, gcThreshold, last)
	for _, v := range held {
		for len(written) > 0 && written[0].ownRevision() < v.ownRevision() {
			written = written[1:]
		}
		if len(written) == 0 || written[0].asRead() != v.asRead() {
			return fmt.Sprintf("%v was never written", v)
		}
		if written[0].meta != v.meta {
			return fmt.Sprintf("%v contradicts the logs: it records %+v, not %+v", v, v.meta, written[0].meta)
		}
		if len(must) > 0 && must[0] == v {
			must = must[1:]
		} else if len(must) > 0 && must[0].ownRevision() < v.ownRevision() {
			break
		}
	}
	if len(must) > 0 {
		return fmt.Sprintf("%v is missing", must[0])
	}
	// Remaining versions below the GC threshold must not become visible: a tombstone is removed
	// after everything that it shadows.
	if n := countUpTo(held, gcThreshold); n > 0 && held[n-1].found {
		if want := m.get(key, gcThreshold); held[n-1].revision != want.revision {
			return fmt.Sprintf("%v is visible at the GC threshold instead of %v", held[n-1], want)
		}
	}
	return ""
}

func (v version) String() string {
	if v.marker != 0 {
		return fmt.Sprintf("the marker at revision %d for the version of revision %d", v.marker, v.revision)
	}
	if !v.found {
		return fmt.Sprintf("the tombstone of revision %d", v.revision)
	}
	return fmt.Sprintf("%q of revision %d", trimPadding(v.value), v.revision)
}

// contentHash hashes the newest version of every key in a span.
func contentHash(v *storage.View, span shard.Span) (sum uint64, rows int, err error) {
	h := fnv.New64a()
	for {
		page, resume, err := v.Scan(storage.ScanOptions{Span: span, At: shard.MaxRevision, RowsMax: shard.PageRowsMax, BytesMax: shard.PageBytesMax})
		if err != nil {
			return 0, 0, err
		}
		for i := range page {
			rows++
			fmt.Fprintf(h, "%x %d %x\n", page[i].Key, page[i].Revision, page[i].Value)
		}
		if resume == nil {
			return h.Sum64(), rows, nil
		}
		span.Start = bytes.Clone(resume)
	}
}
