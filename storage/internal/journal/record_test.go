package journal

import (
	"errors"
	"flag"
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

var sampleProgress = Progress{Applied: 301, AppliedTerm: 2, LastRevision: 3, Versions: 4, Bytes: 500}

func sample() (r Record) {
	copy(r.AddEntry(6, 11, 4), "void")
	copy(r.AddEntry(5, 300, 9), "truncated")
	copy(r.AddEntry(5, 301, 4), "kept")
	r.AddProgress(5, sampleProgress)
	r.AddAnchor(5, 300, 2)
	r.AddAnchor(5, 299, 1)
	r.AddVoid(6)
	return r
}

func TestFormatOfRecords(t *testing.T) {
	s := goldentest.NewSamples(t, "v9_journal_record", *update)
	s.Bytes("all kinds of items", sample())
	s.Check()
	got, want := Replicas{}, Replicas{5: {sampleProgress, 300, 2, []Entry{{301, []byte("kept")}}}}
	if err := got.Add(sample()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%d shards, %+v, %v", len(got), got[5], err)
	}
	for _, bad := range [][]byte{nil, {format}, {format + 1, kindVoid, 5}, {format, kindVoid + 1, 5}, sample()[:7]} {
		if err := got.Add(bad); !errors.Is(err, shard.ErrMalformed) {
			t.Errorf("%x: %v", bad, err)
		}
	}
}

func FuzzRecord(f *testing.F) {
	f.Add([]byte(sample()))
	f.Fuzz(func(t *testing.T, record []byte) {
		if err := (Replicas{}).Add(record); err != nil && !errors.Is(err, shard.ErrMalformed) {
			t.Error(err)
		}
	})
}
