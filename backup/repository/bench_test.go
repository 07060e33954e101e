package repository

import (
	"crypto/rand"
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// BenchmarkFold reads a revision of 256 MiB that is wholly in events, with keys in no order.
func BenchmarkFold(b *testing.B) {
	const files, eventsPerFile, valueBytes = 64, 1024, 4096
	w := newWorld(b, nil)
	w.fullBackup()
	value := make([]byte, valueBytes)
	for range files {
		var events Builder
		for range eventsPerFile {
			w.revision++
			_, _ = rand.Read(value)
			events.AddEvent(client.Event{KeyValue: row{Key: fmt.Appendf(nil, "%x", value[:8]), Value: value, Revision: w.revision,
				KeyMeta: shard.KeyMeta{}.AfterPut(w.revision, 0)}})
		}
		w.put(must(w.writer.SealEvents(&events, Events{After: w.revision - eventsPerFile, UpTo: w.revision}, nil)))
	}
	plan := must(w.survey().Plan(b.Context(), Goal{}))
	b.SetBytes(files * eventsPerFile * valueBytes)
	for b.Loop() {
		reader := must(plan.Open(b.Context(), ReadOptions{}))
		for _, span := range must(reader.Spans(b.Context())) {
			for _, err := range reader.Keys(b.Context(), span.Start, span.End) {
				check(err)
			}
		}
		check(reader.Close())
	}
}
