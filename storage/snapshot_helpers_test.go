package storage

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

// export returns all chunks of a shard's snapshot.
func export(t testing.TB, e *Engine, id shard.ID) [][]byte {
	t.Helper()
	s := e.NewSnapshot()
	defer s.Close()
	x, err := s.Export(id)
	if err != nil {
		t.Fatal(err)
	}
	defer x.Close()
	return drain(t, x)
}

// exportNew returns the chunks of a snapshot with n keys of the generation "new".
func exportNew(t testing.TB, span shard.Span, n int) [][]byte {
	t.Helper()
	source := open(t, Config{})
	fill(t, source, span, n, "new", 300)
	return export(t, source, testShard)
}

func drain(t testing.TB, x *Export) [][]byte {
	t.Helper()
	var chunks [][]byte
	for {
		chunk, err := x.Next()
		if errors.Is(err, io.EOF) {
			return chunks
		}
		if err != nil {
			t.Fatal(err)
		}
		chunks = append(chunks, bytes.Clone(chunk))
	}
}

// receive returns an import to which all chunks were added.
func receive(t testing.TB, e *Engine, id shard.ID, replica shard.ReplicaID, chunks [][]byte) *Import {
	t.Helper()
	i, err := e.NewImport(id, replica)
	if err != nil {
		t.Fatal(err)
	}
	for _, chunk := range chunks {
		if err := i.Add(chunk); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := i.Finish(); err != nil {
		t.Fatal(err)
	}
	return i
}
