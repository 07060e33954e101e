package repository

import (
	"bytes"
	"slices"
	"testing"
)

func FuzzPayloads(f *testing.F) {
	for _, sample := range samplePayloads() {
		f.Add(sample.payload)
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		_, _ = fromPayload("", payload, decodeHeader)
		_, _ = fromPayload("", payload, decodeHeir)
		_, _ = fromPayload("", payload, decodeMark)
		_, _ = fromPayload("", payload, decodeSettings)
		_, _ = fromPayload("", payload, decodePolicy)
		_, _ = fromPayload("", payload, decodeShards)
		_, _ = fromPayload("", payload, decodeLeases)
		_, _ = fromPayload("", payload, decodeLimits)
		_, _ = fromPayload("", payload, decodePins)
		_, _ = fromPayload("", payload, decodeOverflow)
		if events, err := fromPayload("", payload, decodeEvents); err == nil && slices.Contains(events.witnessed, nil) {
			t.Error("an events file names nothing")
		}
		if rs, err := fromPayload("", payload, decodeManifest); err == nil && rs.check(manifestName{}) == nil && !rs[rs.find(payload)].contains(payload) {
			t.Error("a whole manifest has no range for a key")
		}
		if keys, err := fromPayload("", payload, decodeRange); err == nil {
			if !slices.IsSortedFunc(slices.Collect(keys.rows()), func(a, b row) int { return bytes.Compare(a.Key, b.Key) }) {
				t.Error("the keys of a range are out of order")
			}
		}
	})
}

func FuzzName(f *testing.F) {
	for _, name := range sampleNames {
		if got := parseName(name.path()); got != name {
			f.Errorf("%s is parsed as %v", name.path(), got)
		}
		f.Add(name.path())
	}
	f.Fuzz(func(t *testing.T, path string) {
		if name := parseName(path); name != nil && name.path() != path {
			t.Errorf("%q is parsed as %q", path, name.path())
		}
	})
}

func FuzzKey(f *testing.F) {
	f.Add(testKey.secret)
	f.Add([]byte("AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\r\n"))
	f.Fuzz(func(t *testing.T, content []byte) {
		if key, err := ParseKey(content); err == nil && len(key.secret) < keyBytesMin {
			t.Errorf("a key of %d bytes", len(key.secret))
		}
	})
}

func FuzzOrigin(f *testing.F) {
	f.Add("backup " + testCluster.String() + " 000001-20200301T120000Z-a75c7ab4 2 0 0 true")
	f.Fuzz(func(t *testing.T, identity string) {
		o := ParseOrigin(identity)
		if again := ParseOrigin("backup " + o.Founder.String() + " " + string(o.Chain)); !o.Founder.IsZero() && again != o {
			t.Errorf("%q is parsed as %+v, and that as %+v", identity, o, again)
		}
	})
}
