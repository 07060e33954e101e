package spool

import (
	"encoding/binary"
	"math/rand/v2"
	"os"
	"testing"
)

func TestSortsStablyOverRuns(t *testing.T) {
	dir := t.TempDir()
	s, err := New(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	random := rand.New(rand.NewPCG(1, 2))
	ranks := make([]int64, 6000)
	for i := range ranks {
		ranks[i] = random.Int64N(100)
		if err := s.Add(ranks[i], binary.BigEndian.AppendUint32(make([]byte, i*2), uint32(i))); err != nil {
			t.Fatal(err)
		}
	}
	if names, _ := os.ReadDir(dir); len(names) > 0 || len(s.runs) < 3 {
		t.Fatalf("%d runs in the files %v", len(s.runs), names)
	}
	count, lastRank, last := 0, int64(-1), 0
	err = s.Drain(func(rank int64, data []byte) error {
		i := int(binary.BigEndian.Uint32(data[len(data)-4:]))
		if rank != ranks[i] || len(data) != 2*i+4 || rank < lastRank || rank == lastRank && i <= last {
			t.Fatalf("record %d of rank %d follows %d of rank %d", i, rank, last, lastRank)
		}
		count, lastRank, last = count+1, rank, i
		return nil
	})
	if err != nil || count != len(ranks) {
		t.Errorf("%d records, %v", count, err)
	}
}
