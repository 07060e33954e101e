package lessor

import (
	"errors"
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

var sampleRecord = record{id: 0x7a, ttl: 300, clock: 5, op: shard.OpID{Session: 6, Sequence: 7}, renewed: true, ending: true}

// TestBytesOfARecord pins what is on disk.
func TestBytesOfARecord(t *testing.T) {
	c := sampleRecord.put()
	if got := fmt.Sprintf("%x %x", c.Key, c.Value); got != "016c656173652f000000000000007a 0103ac02050607" {
		t.Error(got)
	}
	if got, err := decodeRecord(c.Key, c.Value); err != nil || got != sampleRecord {
		t.Errorf("%+v, %v", got, err)
	}
}

func FuzzDecodeRecord(f *testing.F) {
	f.Add(sampleRecord.put().Key, sampleRecord.put().Value)
	f.Fuzz(func(t *testing.T, key, value []byte) {
		r, err := decodeRecord(key, value)
		if errors.Is(err, shard.ErrMalformed) {
			return
		}
		if again, againErr := decodeRecord(r.put().Key, r.put().Value); err != nil || againErr != nil || again != r {
			t.Fatalf("%+v, %v became %+v, %v", r, err, again, againErr)
		}
	})
}
