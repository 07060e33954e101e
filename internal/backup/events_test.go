package backup

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/backup/repository"
	"github.com/kiloraft/kiloraft/shard"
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
