package catalog

import (
	"errors"
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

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
