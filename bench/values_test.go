package bench

import (
	"math/rand/v2"
	"testing"

	"github.com/kiloraft/kiloraft/storage/entrycompression"
)

// If the values of one log entry overlapped, the benchmark would understate the traffic and the disk writes.
func TestBatchOfValuesDoesNotCompress(t *testing.T) {
	for _, size := range []int{256, 4 << 10, 256 << 10} {
		v, r := newValues(size, 1), rand.New(rand.NewPCG(1, 2))
		var batch []byte
		for len(batch) < entrycompression.DecodedBytesMax {
			batch = append(batch, v.pick(r)...)
		}
		if compressed, ok := new(entrycompression.Compressor).Compress(batch); ok {
			t.Errorf("%d bytes of %d-byte values compress to %d", len(batch), size, len(compressed))
		}
	}
}
