package catalog

import (
	"errors"
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestClusterVersionNeverFalls(t *testing.T) {
	h := newFixture(t)
	for _, c := range []struct{ target, want VersionRecord }{
		{VersionRecord{Minimum: 1, Active: 1}, VersionRecord{Minimum: 1, Active: 1}},
		{VersionRecord{Minimum: 2}, VersionRecord{Minimum: 2, Active: 1}},
		{VersionRecord{Minimum: 2, Active: 2, Raised: []shard.NodeID{3, 1}}, VersionRecord{Minimum: 2, Active: 2, Raised: []shard.NodeID{1, 3}}},
		{VersionRecord{Minimum: 2, Active: 2}, VersionRecord{Minimum: 2, Active: 2, Raised: []shard.NodeID{1, 3}}},
		{VersionRecord{Minimum: 7}, VersionRecord{Minimum: 7, Active: 2, Raised: []shard.NodeID{1, 3}}},
		{VersionRecord{Minimum: 2, Active: 1}, VersionRecord{Minimum: 7, Active: 2, Raised: []shard.NodeID{1, 3}}},
	} {
		h.wait(func(done func()) { h.RaiseClusterVersion(c.target, func(VersionRecord, error) { done() }) })
		if got, err := await(h, h.ClusterVersion); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("after %+v: %+v, %v", c.target, got, err)
		}
		if written := h.kv.Get(VersionKey()) != nil; written != (c.want.Minimum > 1) {
			t.Errorf("after %+v the record exists: %v", c.target, written)
		}
	}
}

func FuzzDecodeVersionRecord(f *testing.F) {
	f.Add(appendVersionRecord(nil, &VersionRecord{Minimum: 300, Active: 2, Raised: []shard.NodeID{1, 300}}))
	f.Add([]byte{versionFormat, 1, 1, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, b []byte) {
		v, err := DecodeVersionRecord(b)
		if err != nil {
			if !errors.Is(err, shard.ErrMalformed) {
				t.Fatal(err)
			}
			return
		}
		if again, err := DecodeVersionRecord(appendVersionRecord(nil, &v)); err != nil || !reflect.DeepEqual(again, v) {
			t.Fatalf("%+v became %+v, %v", v, again, err)
		}
	})
}
