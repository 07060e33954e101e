package takeover

import (
	"encoding/json"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

// v2Request encodes a request whose further fields are 1.
func v2Request(method, path string, fields ...protowire.Number) []byte {
	b := protowire.AppendString(protowire.AppendTag(nil, v2Method, protowire.BytesType), method)
	b = protowire.AppendString(protowire.AppendTag(b, v2Path, protowire.BytesType), path)
	for _, field := range fields {
		b = protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), 1)
	}
	return b
}

func TestOnlyV2KeysThatAreLeftCount(t *testing.T) {
	const key = `{"a":{"Children":{"k":{}}}}`
	put := v2Request("PUT", "/1/a/k")
	for name, c := range map[string]struct {
		stored string
		log    [][]byte
		want   bool
	}{
		"only membership":    {`{}`, [][]byte{v2Request("PUT", "/0/members/a/attributes")}, false},
		"an empty directory": {`{"a":{"Children":{}}}`, [][]byte{v2Request("PUT", "/1/b", v2IsDir)}, false},
		"expired": {`{"k":{"ExpireTime":"2020-01-01T00:00:00Z"}}`,
			[][]byte{v2Request("PUT", "/1/b", v2Expiration)}, false},
		"in the snapshot":     {key, nil, true},
		"in the log":          {`{}`, [][]byte{put}, true},
		"in a queue":          {`{}`, [][]byte{v2Request("POST", "/1/q"), v2Request("DELETE", "/1/q")}, true},
		"deleted":             {key, [][]byte{put, v2Request("DELETE", "/1/a/k")}, false},
		"deleted recursively": {key, [][]byte{v2Request("DELETE", "/1/a", v2Recursive)}, false},
		"a refused delete":    {key, [][]byte{v2Request("DELETE", "/1/a")}, true},
		"a delete in doubt":   {key, [][]byte{v2Request("DELETE", "/1/a/k", v2IfIndex)}, true},
	} {
		s, w := &v2Store{}, &wal{committed: uint64(len(c.log))}
		if err := json.Unmarshal([]byte(c.stored), &s.keys.Children); err != nil {
			t.Fatal(err)
		}
		for i, request := range c.log {
			w.noteEntry(logEntry{uint64(i + 1), request}, false)
		}
		if got := s.hasKeys(w); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
