package catalog

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "rewrite golden files")

// TestBootstrapBytes pins the bytes of a new cluster's records, which stay on disk.
func TestBootstrapBytes(t *testing.T) {
	ds, err := InitialDescriptors(1, 3)
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	first := router.NodeRecord{ID: 1, Address: "127.0.0.1:7400", HTTPAddress: "127.0.0.1:7401", Incarnation: 1, StartNonce: 0x1122334455667788, Version: "0.1.0"}
	for _, w := range BootstrapRecords(first, ds) {
		fmt.Fprintf(&b, "%x %s\n  %x\n", w.Key, shard.FormatKey(w.Key), w.Value)
	}
	goldentest.CheckFile(t, "bootstrap", b.String(), *update)
}

func FuzzDecodeCounter(f *testing.F) {
	f.Add([]byte(nil))
	f.Add(encodeCounter(0))
	f.Add(encodeCounter(1<<64 - 1))
	f.Add(make([]byte, 9))
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := decodeCounter(b)
		if err != nil {
			if !errors.Is(err, shard.ErrMalformed) {
				t.Fatal(err)
			}
			return
		}
		if !bytes.Equal(encodeCounter(n), b) {
			t.Fatalf("%x is read as %d", b, n)
		}
	})
}

// A malformed record is never overwritten, whatever its bytes are.
func FuzzUpdateDirectoryOverForeignBytes(f *testing.F) {
	e := entry(2, 1, 2, 3)
	f.Add(router.AppendDirectoryRecord(nil, &e))
	f.Add([]byte{1, 2, 3})
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) == 0 {
			return // no record is empty
		}
		h := newFixture(t)
		key := router.DirectoryKey(e.Descriptor.Span.Start)
		h.kv.Put(key, b)
		if _, err := h.update(e, nil); err != nil && !bytes.Equal(h.kv.Get(key), b) {
			t.Fatalf("%v, and %x became %x", err, b, h.kv.Get(key))
		}
	})
}
