package storage

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestPebbleQuotesNoKey(t *testing.T) {
	e, err := Open(Config{Dir: "store", FS: vfs.NewMem(), MemoryBytes: memoryBytesMin})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	err = e.db.Compact(t.Context(), []byte("secret-b\x00"), []byte("secret-a\x00"), false)
	if text := fmt.Sprint(err); !strings.Contains(text, "a key of 9 bytes") || strings.Contains(text, "secret") {
		t.Errorf("the error of an inverted range: %s", text)
	}
}
