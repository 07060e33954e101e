package ownwrites

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// entriesMax bounds the writes whose keys are known. An older one counts as a write of all keys.
	entriesMax = 4096
	// prefixBytesMax bounds a key in an entry. Keys that begin alike up to there count as one.
	prefixBytesMax = 128
)

// Log has a node's last acknowledged writes, in about 1 MiB at most. The zero value is ready, and covers nothing until
// SetStart. It is safe for concurrent use.
type Log struct {
	start atomic.Uint64 // see SetStart

	mu      sync.Mutex
	entries []entry        // a ring
	added   int            // entries so far
	anyKey  shard.Revision // of the newest write whose keys are not known
}

// entry is a write of keys whose prefixes lie from first to last, both included.
type entry struct {
	first, last []byte
	revision    shard.Revision
}

// SetStart takes a revision that was the cluster's newest after the process began. It stands for all that the node's
// earlier processes have acknowledged. Only the first call counts.
func (l *Log) SetStart(newest shard.Revision) { l.start.CompareAndSwap(0, uint64(newest)) }

// HasStart reports whether SetStart was called.
func (l *Log) HasStart() bool { return l.start.Load() != 0 }

// Add notes an encoded command that has succeeded at a revision, before its caller is told. key is the only full key
// that it may write; if it is nil, the command is decoded. Commands that write no keys of users are ignored.
func (l *Log) Add(command, key []byte, revision shard.Revision) {
	if key != nil {
		l.AddKeys([]shard.KeyRange{{Start: key}}, revision)
		return
	}
	if kind := shard.Kind(command[0]); kind != shard.KindBatch && kind != shard.KindDeleteRange {
		return
	}
	var c shard.Command
	if err := shard.DecodeCommand(command, &c); err != nil {
		l.AddAnyKey(revision)
		return
	}
	l.AddKeys(c.WrittenKeys(), revision)
}

// AddKeys notes a write of full keys. Revision 0 is that of a command that wrote nothing.
func (l *Log) AddKeys(keys []shard.KeyRange, revision shard.Revision) {
	if revision == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range keys {
		if len(l.entries) < entriesMax {
			l.entries = append(l.entries, entry{})
		}
		e := &l.entries[l.added%entriesMax]
		l.added++
		l.anyKey, e.revision = max(l.anyKey, e.revision), revision
		e.first = append(e.first[:0], prefix(k.Start)...)
		e.last = append(e.last[:0], prefix(shard.MaxKey(k.Start, k.End))...)
	}
}

// AddAnyKey notes a write whose keys are not known, such as the revoke of a lease.
func (l *Log) AddAnyKey(revision shard.Revision) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.anyKey = max(l.anyKey, revision)
}

// Covers reports whether the state of a span at a revision is known to have all writes that the node has acknowledged.
func (l *Log) Covers(span shard.Span, revision shard.Revision) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.HasStart() || revision < max(shard.Revision(l.start.Load()), l.anyKey) {
		return false
	}
	for i := range l.entries {
		e := &l.entries[i]
		if e.revision > revision && bytes.Compare(e.first, span.End) < 0 && bytes.Compare(prefix(span.Start), e.last) <= 0 {
			return false
		}
	}
	return true
}

func prefix(key []byte) []byte { return key[:min(len(key), prefixBytesMax)] }
