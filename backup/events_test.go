package backup

import (
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// A file is due by its age, but none may end while the Builder has a fragment. A second watch repeats that fragment.
func TestFragmentEntersOneFileOnce(t *testing.T) {
	l := &eventLog{chain: &chain{process: new(process)}, batches: make(chan eventBatch, 1), after: 3, rows: new(repository.Builder), spare: new(repository.Builder)}
	l.Tuning = Tuning{FileBytes: 1 << 20, Interval: time.Nanosecond}
	deletes := func(keys string) (events []shard.Event) {
		for _, key := range []byte(keys) {
			events = append(events, shard.Event{EventPosition: shard.EventPosition{Revision: 5, Key: shard.UserKey([]byte{key})}})
		}
		return events
	}
	var sizes []int
	for _, a := range []watchAnswer{{events: deletes("ab"), closed: 4}, {closed: 4}, {events: deletes("ab"), closed: 4}} {
		if err := l.take(t.Context(), a); err != nil || len(l.batches) > 0 {
			t.Fatalf("a file ends within a revision: %v", err)
		}
		sizes = append(sizes, l.rows.Size())
	}
	if err := l.take(t.Context(), watchAnswer{events: deletes("c"), closed: 5}); err != nil || len(l.batches) != 1 {
		t.Fatalf("no file ends after the revision: %v", err)
	}
	if b := <-l.batches; sizes[2] != sizes[0] || b.rows.Size() <= sizes[0] || b.upTo != 5 {
		t.Errorf("the sizes are %v and %d, up to revision %d", sizes, b.rows.Size(), b.upTo)
	}
}

// A timestamp may be ahead of the watch. A file that ended there would lack the events in between.
func TestFileEndsAtAClosedRevision(t *testing.T) {
	l := (&chain{process: new(process)}).newEventLog()
	l.batches, l.Tuning = make(chan eventBatch, 1), Tuning{FileBytes: 1 << 20}
	for _, revision := range []client.Revision{4, 9} {
		l.timestamps.add(repository.Timestamp{Revision: l.timestamps.reached(revision)}, urgent)
	}
	if err := l.take(t.Context(), watchAnswer{closed: 5}); err != nil || len(l.batches) != 1 {
		t.Fatalf("no file ends: %v", err)
	}
	if b := <-l.batches; b.upTo != 5 || len(b.stamps) != 1 {
		t.Errorf("the file ends at revision %d, with %d timestamps", b.upTo, len(b.stamps))
	}
}

func TestLargeDelete(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{Shards: 3})
	p := h.start(func(cfg *Config) { cfg.Tuning.WatchBytes = 4 << 10 })
	chain := h.awaitRestorable().Chain
	for batch := range 6 {
		var puts []client.BatchOp
		for n := range 500 {
			puts = append(puts, client.PutOp(key(batch*500+n), nil))
		}
		must(h.client.Batch(h.ctx, client.BatchRequest{Then: puts}))
	}
	deleted := must(h.client.DeleteRange(h.ctx, []byte{10}, nil))
	h.write(5)
	p.stop()
	if names := h.files.Names(fmt.Sprintf("%s/overflow/%019d", chain, deleted.Revision)); len(names) == 0 {
		t.Errorf("the delete of %d keys has no overflow file", deleted.Deleted)
	}
	h.expect(chain, h.read(deleted.Revision-1))
	h.expect(chain, h.read(deleted.Revision))
	h.expectWhole()
}
