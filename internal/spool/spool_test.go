package spool

import (
	"encoding/binary"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
)

func TestSortsStablyOverRuns(t *testing.T) {
	dir := t.TempDir()
	announced := 0
	s, err := New(dir, func(bytes int) error { announced += bytes; return nil })
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	random := rand.New(rand.NewPCG(1, 2))
	keys, lengths := make([]string, 6000), make([]int, 6000)
	for i := range keys {
		keys[i], lengths[i] = strings.Repeat("k", random.IntN(300)), 2*i+4
		if i%1000 == 0 {
			lengths[i] += bufferBytesMax
		}
		if err := s.Add([]byte(keys[i]), binary.BigEndian.AppendUint32(make([]byte, lengths[i]-4), uint32(i))); err != nil {
			t.Fatal(err)
		}
	}
	for _, every := range []int{1, 7} { // the second pass skips most data
		count, lastKey, last := 0, "", -1
		err = s.Visit(func(r *Record) error {
			if count++; count%every != 0 {
				return nil
			}
			data, err := r.Data()
			if err != nil {
				return err
			}
			i, key := int(binary.BigEndian.Uint32(data[len(data)-4:])), string(r.Key)
			if key != keys[i] || len(data) != lengths[i] || r.Length != lengths[i] || key < lastKey || key == lastKey && i <= last {
				t.Fatalf("record %d with a key of %d bytes follows %d with one of %d", i, len(key), last, len(lastKey))
			}
			lastKey, last = key, i
			return nil
		})
		if err != nil || count != len(keys) {
			t.Errorf("%d records, %v", count, err)
		}
	}
	if names, _ := os.ReadDir(dir); len(names) > 0 || len(s.runs) < 3 {
		t.Errorf("%d runs in the files %v", len(s.runs), names)
	}
	if info, err := s.file.file.Stat(); err != nil || info.Size() != int64(announced) {
		t.Errorf("%d bytes were announced for %v, %v", announced, info, err)
	}
}

func TestATerabyteIsMergedThroughUsefulBuffers(t *testing.T) {
	runs := 0
	for size := int64(0); size < 1<<40; runs++ {
		size += int64(runBytes(runs))
	}
	if buffer := bufferBytesFor(runs); buffer < 16<<10 || max(2*buffer*runs, runBytes(runs)) > 256<<20 {
		t.Fatalf("%d runs of up to %d bytes, with buffers of %d", runs, runBytes(runs), buffer)
	}
}
