package recovery

import (
	"log/slog"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

func TestUserKeysOmitsKeysWithLeases(t *testing.T) {
	e, err := storage.Open(storage.Config{Dir: t.TempDir(), MemoryBytes: 64 << 20, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	b := e.NewBatch()
	for lease, key := range []string{"plain", "lock"} {
		b.PutVersion(shard.UserKey([]byte(key)), 5, storage.VersionHeader{KeyMeta: shard.KeyMeta{}.AfterPut(5, shard.LeaseID(lease))}, nil)
	}
	if err := e.Commit(b); err != nil {
		t.Fatal(err)
	}
	rows, _, err := (&Offline{engine: e}).UserKeys(nil)
	if err != nil || len(rows) != 1 || string(rows[0].Key[1:]) != "plain" {
		t.Errorf("%+v, %v", rows, err)
	}
}
