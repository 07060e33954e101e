package entrycompression

//lint:file-ignore SA1019 S2 is the format under test.

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/klauspost/compress/s2"
)

// sample returns an entry of n bytes, of which the given number is random.
func sample(n, random int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data[:random]) // it never fails
	data[0] = 1
	return data
}

// wrap gives a block a valid header.
func wrap(block []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{Format}, crc32.Checksum(block, castagnoli)), block...)
}

func TestWhatIsCompressed(t *testing.T) {
	var c Compressor
	for name, want := range map[string]struct {
		data       []byte
		compressed bool
	}{
		"too short":        {sample(decodedBytesMin-1, 0), false},
		"shortest":         {sample(decodedBytesMin, 0), true},
		"longest":          {sample(DecodedBytesMax, 0), true},
		"too long":         {sample(DecodedBytesMax+1, 0), false},
		"half is random":   {sample(4000, 2000), true},
		"saves too little": {sample(4000, 3100), false},
		"random":           {sample(4000, 4000), false},
	} {
		compressed, ok := c.Compress(want.data)
		if ok != want.compressed || IsCompressed(want.data) || DecodedLen(want.data) != len(want.data) {
			t.Errorf("%s: compressed: %t", name, ok)
		}
		if !ok {
			continue
		}
		c.Compress(sample(5000, 1000)) // must not overwrite the last result
		got, err := Decompress(compressed)
		if err != nil || !bytes.Equal(got, want.data) || DecodedLen(compressed) != len(got) {
			t.Errorf("%s: decoded %d bytes of %d, %v", name, len(got), DecodedLen(compressed), err)
		}
	}
}

func TestDamageIsFoundWithoutDecoding(t *testing.T) {
	compressed, _ := new(Compressor).Compress(sample(2000, 100))
	for i := 1; i < len(compressed); i++ {
		if Check(compressed[:i]) == nil {
			t.Errorf("the first %d bytes are accepted", i)
		}
		for bit := range 8 {
			damaged := slices.Clone(compressed)
			damaged[i] ^= 1 << bit
			if Check(damaged) == nil {
				t.Errorf("bit %d of byte %d may flip", bit, i)
			}
		}
	}
}

func TestOversizedDataIsRejected(t *testing.T) {
	for _, data := range [][]byte{
		wrap(s2.Encode(nil, sample(DecodedBytesMax+1, 0))),
		wrap(binary.AppendUvarint(nil, 1<<31)),
		wrap(binary.AppendUvarint(nil, 1<<62)),
	} {
		if _, err := Decompress(data); err == nil || Check(data) == nil || DecodedLen(data) != len(data) {
			t.Errorf("%x counts as %d bytes, %v", data, DecodedLen(data), err)
		}
	}
}

func FuzzDecompress(f *testing.F) {
	f.Add(s2.Encode(nil, sample(2000, 100)))
	f.Fuzz(func(t *testing.T, block []byte) {
		data := wrap(block)
		got, err := Decompress(data)
		if err == nil && (len(got) != DecodedLen(data) || len(got) > DecodedBytesMax) {
			t.Errorf("decoded %d bytes, and counted %d", len(got), DecodedLen(data))
		}
	})
}

func BenchmarkCompressRandomBytes(b *testing.B) {
	var c Compressor
	data := sample(4<<10, 4<<10)
	b.SetBytes(int64(len(data)))
	for b.Loop() {
		c.Compress(data)
	}
}
