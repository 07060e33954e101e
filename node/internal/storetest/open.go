package storetest

import (
	"log/slog"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/storage"
)

// Open returns an empty store in memory, which is closed at the end of the test.
func Open(t *testing.T) (*storage.Engine, *prod.Env) {
	env := prod.New()
	e, err := storage.Open(storage.Config{Dir: "store", FS: vfs.NewMem(), Env: env, MemoryBytes: 32 << 20,
		Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		env.Close()
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	return e, env
}
