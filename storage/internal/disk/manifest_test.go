package disk

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2/record"
)

// A crash may leave only the later chunks of a long record.
func TestManifestWithATornLongRecord(t *testing.T) {
	fs, manifest := emptyStore(t)
	var log bytes.Buffer
	w := record.NewWriter(&log)
	for range 2 {
		if _, err := w.WriteRecord(bytes.Repeat([]byte("long"), logBlockBytes/2)); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	b := log.Bytes()
	second := bytes.Clone(b)
	clear(second[len(b)/2+1000 : len(b)/2+9000]) // within the second record
	replace(t, fs, manifest, second)
	if err := CheckManifest(fs, "store"); err != nil {
		t.Errorf("the last record is torn: %v", err)
	}
	first := bytes.Clone(b)
	clear(first[1000:9000])
	replace(t, fs, manifest, first)
	if err := CheckManifest(fs, "store"); err == nil {
		t.Error("a hole in the first of two records is overlooked")
	}
}

// A record that begins where only a header fits into the block begins with a chunk without
// data. A complete manifest is valid wherever its records end, and so is one in which a
// crash has left only the first chunk of the last record.
func TestManifestWhoseRecordsEndAnywhereInABlock(t *testing.T) {
	fs, manifest := emptyStore(t)
	for end := logBlockBytes - 2*chunkHeaderBytes - 2; end <= logBlockBytes+1; end++ {
		var log bytes.Buffer
		w := record.NewWriter(&log)
		var second int
		for i, n := range []int{end - chunkHeaderBytes, 300, 300} {
			if i == 1 {
				second = int(w.Size())
			}
			if _, err := w.WriteRecord(make([]byte, n)); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		b := log.Bytes()
		replace(t, fs, manifest, b)
		if err := CheckManifest(fs, "store"); err != nil {
			t.Errorf("the first record ends at %d: %v", end, err)
		}
		replace(t, fs, manifest, b[:second+chunkHeaderBytes])
		if err := CheckManifest(fs, "store"); err != nil {
			t.Errorf("the first record ends at %d, the second is torn: %v", end, err)
		}
		if end > logBlockBytes-chunkHeaderBytes {
			continue
		}
		spoiled := bytes.Clone(b)
		spoiled[1000]++
		replace(t, fs, manifest, spoiled)
		if err := CheckManifest(fs, "store"); err == nil {
			t.Errorf("the first record ends at %d: that it is corrupt is overlooked", end)
		}
	}
}
