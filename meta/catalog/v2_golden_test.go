package catalog

import (
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfVersionRecord(t *testing.T) {
	s := goldentest.NewSamples(t, "v2_version_record", *update)
	s.Bytes("key", VersionKey())
	add := func(name string, v VersionRecord) {
		if got, err := DecodeVersionRecord(s.Bytes(name, appendVersionRecord(nil, &v))); !reflect.DeepEqual(got, v) || err != nil {
			t.Errorf("%s: decoded %+v, %v", name, got, err)
		}
	}
	add("during a finalization", VersionRecord{Minimum: 2, Active: 1})
	add("after it", VersionRecord{Minimum: 2, Active: 2, Raised: []shard.NodeID{1, 4, 300}})
	s.Check()
}

func TestAcceptedVersionRecords(t *testing.T) {
	l := goldentest.NewList(t, "version_record", *update)
	b := appendVersionRecord(nil, &VersionRecord{Minimum: 2, Active: 1})
	l.Values("format", b, 0, goldentest.ErrorOf(DecodeVersionRecord))
	l.Extension("record", b, goldentest.ErrorOf(DecodeVersionRecord))
	l.Check()
}
