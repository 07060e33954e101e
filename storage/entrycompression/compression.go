package entrycompression

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/klauspost/compress/s2"
)

const (
	// Format is the first byte of compressed data.
	Format = 2
	// DecodedBytesMax is the length of the longest data that is compressed. It is part of the format.
	DecodedBytesMax = 1 << 20

	decodedBytesMin = 1 << 10 // shorter data saves too little
	headerBytes     = 1 + 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Compressor reuses its buffer. The zero value is ready for use. It is not safe for concurrent use.
type Compressor struct{ block []byte }

// Compress returns the compressed form of data in new memory. It returns false if data is too short or too long, or if
// less than a quarter would be saved, which would not repay each replica for decoding it.
func (c *Compressor) Compress(data []byte) (compressed []byte, ok bool) {
	if len(data) < decodedBytesMin || len(data) > DecodedBytesMax {
		return nil, false
	}
	//lint:ignore SA1019 S2 is the format of stored log entries, and the only one that nodes of 0.14.0 can read.
	c.block = s2.Encode(c.block[:cap(c.block)], data)
	size := headerBytes + len(c.block)
	if size > len(data)/4*3 {
		return nil, false
	}
	compressed = append(make([]byte, 0, size), Format)
	compressed = binary.BigEndian.AppendUint32(compressed, crc32.Checksum(c.block, castagnoli))
	return append(compressed, c.block...), true
}

// IsCompressed reports whether data has the format of this package.
func IsCompressed(data []byte) bool { return len(data) > 0 && data[0] == Format }

// DecodedLen returns the length of data once it is decompressed, without decompressing it. For data that is not
// compressed, or whose stated length Check would reject, that is len(data).
func DecodedLen(data []byte) int {
	if !IsCompressed(data) {
		return len(data)
	}
	size, err := statedLen(data)
	if err != nil {
		return len(data)
	}
	return size
}

// Check returns an error if compressed data is damaged or oversized. It does not decompress it.
func Check(data []byte) error {
	if _, err := statedLen(data); err != nil {
		return err
	}
	if crc32.Checksum(data[headerBytes:], castagnoli) != binary.BigEndian.Uint32(data[1:]) {
		return errors.New("checksum mismatch")
	}
	return nil
}

// Decompress returns the decoded form of compressed data in new memory. It allocates nothing if Check fails.
func Decompress(data []byte) ([]byte, error) {
	if err := Check(data); err != nil {
		return nil, err
	}
	return s2.Decode(nil, data[headerBytes:])
}

func statedLen(data []byte) (int, error) {
	if len(data) <= headerBytes {
		return 0, errors.New("truncated header")
	}
	size, err := s2.DecodedLen(data[headerBytes:])
	if err != nil {
		return 0, err
	}
	if size <= len(data) || size > DecodedBytesMax {
		return 0, fmt.Errorf("decoded length %d is not between %d and %d", size, len(data)+1, DecodedBytesMax)
	}
	return size, nil
}
