package disk

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"
)

// walOfChunks returns a WAL whose chunks have up to size bytes of data, and where each begins.
func walOfChunks(file uint32, count, size int) (wal []byte, starts []int) {
	for range count {
		if left := logBlockBytes - len(wal)%logBlockBytes; left < walHeaderBytes {
			wal = append(wal, walZeros[:left]...)
		}
		chunk := bytes.Repeat([]byte{'v'}, min(walHeaderBytes+size, logBlockBytes-len(wal)%logBlockBytes))
		binary.LittleEndian.PutUint16(chunk[4:], uint16(len(chunk)-walHeaderBytes))
		chunk[6] = walTypes
		binary.LittleEndian.PutUint32(chunk[7:], file)
		binary.LittleEndian.PutUint64(chunk[walShortHeaderBytes:], 0)
		sum := crc32.Checksum(chunk[6:], castagnoli)
		binary.LittleEndian.PutUint32(chunk, (sum>>15|sum<<17)+0xa282ead8)
		wal, starts = append(wal, chunk...), append(starts, len(wal))
	}
	return wal, starts
}

func TestEndOfACopiedWALThatWasEncrypted(t *testing.T) {
	const file = 9
	wal, starts := walOfChunks(file, 14, 2959)
	noise := make([]byte, 1<<16)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	at := func(written int) []byte { return slices.Concat(wal[:written], noise[written:]) }
	expect := func(unwritten bool, what string, offset int, content []byte) {
		scan, _ := scanWAL(bytes.NewReader(content), file)
		scan.synced = uint64(len(wal))
		end, err := readWALEnd(bytes.NewReader(content), file, scan)
		if end.noise = true; err != nil || end.isUnwritten() != unwritten {
			t.Errorf("%s at %d: want unwritten=%v; %v", what, offset, unwritten, err)
		}
	}
	last := starts[len(starts)-1]
	for _, start := range starts {
		expect(true, "the end", start, at(start))
	}
	for page := 0; page < len(wal); page += pageBytes {
		expect(page < last, "half a write", page, at(page)) // in the last chunk it looks like damage
	}
	for sector := 0; sector+512 < last; sector += 512 {
		content := at(len(wal))
		copy(content[sector:], noise[:512])
		expect(false, "a lost sector", sector, content)
	}
	for _, start := range []int{starts[1], logBlockBytes - 10, last} {
		for bit := range 8 * (walHeaderBytes + 1) {
			content := at(len(wal))
			content[start+bit/8] ^= 1 << (bit % 8)
			expect(false, "a flipped bit", start+bit/8, content)
		}
	}
}

func TestEndOfACopiedWAL(t *testing.T) {
	const file = 9
	wal, starts := walOfChunks(file, 14, 2959) // the first block ends in padding, and the last chunk has two pages
	older, _ := walOfChunks(file-3, 100, 500)
	for name, before := range map[string][]byte{"growing": nil, "written ahead": make([]byte, 1<<16), "reused": older} {
		at := func(written int) []byte { return slices.Concat(wal[:written], before[min(written, len(before)):]) }
		expect := func(unwritten bool, what string, offset int, content []byte) {
			scan, _ := scanWAL(bytes.NewReader(content), file)
			scan.synced = uint64(len(wal))
			end, err := readWALEnd(bytes.NewReader(content), file, scan)
			if err != nil || end.isUnwritten() != unwritten {
				t.Errorf("%s, %s at %d: want unwritten=%v; %v", name, what, offset, unwritten, err)
			}
		}
		for _, start := range starts {
			expect(true, "the end", start, at(start))
			if next := (start/pageBytes + 1) * pageBytes; before != nil && start%pageBytes != 0 {
				expect(true, "a hole", start, append(at(start)[:next], at(len(wal))[next:]...))
			}
		}
		for page := 0; page < len(wal); page += pageBytes {
			expect(true, "half a write", page, at(page))
		}
		for sector := 0; sector+512 < starts[len(starts)-1]; sector += 512 {
			for _, fill := range []byte{0, 0xa5} {
				content := at(len(wal))
				copy(content[sector:], bytes.Repeat([]byte{fill}, 512))
				expect(false, "a lost sector", sector, content)
			}
		}
		for _, start := range []int{starts[1], logBlockBytes - 10, starts[len(starts)-1]} {
			for bit := range 8 * (walHeaderBytes + 1) {
				content := at(len(wal))
				content[start+bit/8] ^= 1 << (bit % 8)
				expect(false, "a flipped bit", start+bit/8, content)
			}
		}
	}
}
