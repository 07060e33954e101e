package storage

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"

	"github.com/kiloraft/kiloraft/shard"
)

// tester is a testing.TB or a *rapid.T.
type tester interface {
	Helper()
	Cleanup(func())
	Errorf(format string, args ...any)
	Fatal(args ...any)
}

// open opens a store, in memory by default. A failure of the engine fails the test.
func open(t tester, cfg Config) *Engine {
	t.Helper()
	if cfg.FS == nil {
		cfg.FS = vfs.NewMem()
	}
	if cfg.Dir == "" {
		cfg.Dir = "store"
	}
	if cfg.Keys == nil {
		cfg.Keys = testKeys
	}
	if cfg.Fatal == nil {
		cfg.Fatal = func(err error) { t.Errorf("the engine failed: %v", err) }
	}
	e, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if e.db != nil {
			e.Close()
		}
	})
	return e
}

// closeEngine closes e before the test's clean-up.
func closeEngine(t tester, e *Engine) {
	t.Helper()
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	e.db = nil
}

func commit(t tester, e *Engine, stage func(b *Batch)) {
	t.Helper()
	b := e.NewBatch()
	stage(b)
	if err := e.Commit(b); err != nil {
		t.Fatal(err)
	}
}

func commitSync(t testing.TB, e *Engine, stage func(b *Batch)) {
	t.Helper()
	b := e.NewBatch()
	stage(b)
	done := make(chan struct{})
	if err := e.CommitSync(b, 0, func() { close(done) }); err != nil {
		t.Fatal(err)
	}
	<-done
}

func mustFlush(t testing.TB, e *Engine) {
	t.Helper()
	if err := e.flush(); err != nil {
		t.Fatal(err)
	}
}

// readFile returns the content of a file.
func readFile(t testing.TB, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	content, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func userKey(text string) []byte { return shard.UserKey([]byte(text)) }

func userSpan(start, end string) shard.Span {
	s := shard.UserSpan()
	if start != "" {
		s.Start = userKey(start)
	}
	if end != "" {
		s.End = userKey(end)
	}
	return s
}

func testState(id shard.ID, span shard.Span) *ReplicaState {
	return &ReplicaState{Applied: 10, AppliedTerm: 1, Descriptor: shard.Descriptor{ID: id, Span: span,
		Epoch:    shard.Epoch{Version: 1, ConfVersion: 1},
		Replicas: []shard.Replica{{ID: 1, Node: 1, Role: shard.Voter}, {ID: 2, Node: 2, Role: shard.Learner}}, NextReplica: 3}}
}

// addTransactions adds parts, each with a put, and decisions of two attempts to a state, and stages their records.
func addTransactions(b *Batch, s *ReplicaState, counter uint64, valueBytes int) {
	for node := range shard.NodeID(2) {
		attempt := shard.AttemptID{Counter: counter, Node: node + 1, Incarnation: 300}
		key := s.Descriptor.Span.Start
		part := shard.NewPart(&shard.Command{Kind: shard.KindPrepare, Then: []shard.BatchOp{{Kind: shard.KindPut, Key: key, Value: bytes.Repeat([]byte{'p'}, valueBytes)}},
			Transaction: &shard.Transaction{Attempt: attempt, Age: attempt, Anchor: []byte("\x02z"), Op: shard.OpID{Session: 7, Sequence: 300}, StartRevision: 5, Retry: true}}, 6, true)
		decision := &shard.Decision{Attempt: attempt, Revision: 9, Held: true, Parts: [][]byte{[]byte("\x02y"), key}}
		b.PutPart(s.Descriptor.ID, part)
		b.PutDecision(s.Descriptor.ID, decision)
		s.Parts, s.Decisions, s.Fence = s.WithPart(part), s.WithDecision(decision), shard.AttemptID{Counter: counter, Node: 9}
	}
}

// dump returns all rows of a span, one per line.
func dump(t testing.TB, e *Engine, span shard.Span) []string {
	t.Helper()
	v := e.NewView()
	defer v.Close()
	var lines []string
	for span.Start != nil {
		rows, resume, err := v.Scan(ScanOptions{Span: span, At: shard.MaxRevision})
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range rows {
			lines = append(lines, fmt.Sprintf("%s@%d=%s", shard.FormatKey(r.Key), r.Revision, r.Value))
		}
		span.Start = resume
	}
	return lines
}

// collector collects values from several goroutines.
type collector[T any] struct {
	mu     sync.Mutex
	values []T
}

func (c *collector[T]) add(v T) {
	c.mu.Lock()
	c.values = append(c.values, v)
	c.mu.Unlock()
}

func (c *collector[T]) all() []T {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.values)
}

// discardRaft is a logger for raft that discards everything.
var discardRaft = &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)}
