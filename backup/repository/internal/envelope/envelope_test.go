package envelope

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"strings"
	"testing"
)

var keys = map[string][]byte{"plain": nil, "encrypted": []byte("a key of thirty-two bytes or so.")}

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b)
	return b
}

func withRoom(payload []byte) []byte {
	return append(make([]byte, HeaderBytes, HeaderBytes+len(payload)+tagBytes), payload...)
}

func TestSealAndOpen(t *testing.T) {
	text := bytes.Repeat([]byte("some text "), 200_000)
	for name, key := range keys {
		for _, c := range []struct {
			payload    []byte
			compressed bool
		}{{nil, false}, {random(100), false}, {random(2 << 20), false}, {text[:255], true}, {text[:256], true}, {text[:1000], true}, {append(random(1<<20), text...), true}} {
			buffer := withRoom(c.payload)
			file := must(Seal(key, "label", buffer))
			if &file[0] != &buffer[0] || len(file) < len(c.payload) != c.compressed {
				t.Errorf("%s: %d bytes become %d, or are copied", name, len(c.payload), len(file))
			}
			if _, err := Open(key, "other", bytes.Clone(file)); err == nil {
				t.Errorf("%s: it opens with another label", name)
			}
			if got, err := Open(key, "label", file); err != nil || !bytes.Equal(got, c.payload) {
				t.Errorf("%s: %d bytes: %v", name, len(c.payload), err)
			}
		}
	}
}

func TestEachFileHasItsOwnKey(t *testing.T) {
	seal := func() []byte { return must(Seal(keys["encrypted"], "", withRoom([]byte("payload"))))[HeaderBytes:][:7] }
	if bytes.Equal(seal(), seal()) {
		t.Error("two files have the same key stream")
	}
}

// plainFile seals any flags and body.
func plainFile(flags byte, body []byte) []byte {
	file := withRoom(body)
	copy(file, magic)
	file[flagsOffset] = flags
	return binary.BigEndian.AppendUint64(file, checksum("", file))
}

// bomb returns a frame that states a size, and has blocks that repeat one byte for 128 KiB.
func bomb(statedBytes uint64, blocks int) []byte {
	frame := binary.LittleEndian.AppendUint64([]byte{0x28, 0xb5, 0x2f, 0xfd, 0xc0, 0x38}, statedBytes)
	frame = append(frame, bytes.Repeat([]byte{0x02, 0, 0x10, 'x'}, blocks)...)
	frame[len(frame)-4] |= 1 // the last block
	return frame
}

func TestDecompressionIsBounded(t *testing.T) {
	if payload, err := Open(nil, "", plainFile(flagCompressed, bomb(256<<10, 2))); len(payload) != 256<<10 {
		t.Fatalf("%d bytes: %v", len(payload), err)
	}
	for _, frame := range [][]byte{bomb(16<<30, 1<<17), bomb(128<<10, 1<<17), bytes.Repeat(bomb(128<<10, 1), 2)} {
		if _, err := Open(nil, "", plainFile(flagCompressed, frame)); err == nil || !strings.Contains(err.Error(), "exceed") {
			t.Errorf("got %v", err)
		}
	}
}

func FuzzOpen(f *testing.F) {
	f.Add(byte(flagCompressed), bomb(128<<10, 1))
	f.Add(byte(4), []byte("payload"))
	f.Add(byte(0), must(Seal(keys["encrypted"], "", withRoom([]byte("payload")))))
	f.Fuzz(func(t *testing.T, flags byte, b []byte) {
		for _, key := range keys {
			_, _ = Open(key, "", bytes.Clone(b))
		}
		if payload, err := Open(nil, "", plainFile(flags, b)); len(payload) > PayloadBytesMax || err == nil && flags&^flagCompressed != 0 {
			t.Errorf("flags %#x give %d bytes", flags, len(payload))
		}
	})
}

// BenchmarkSealAndOpen includes one copy of the payload.
func BenchmarkSealAndOpen(b *testing.B) {
	const size = 16 << 20
	halfText := random(size)
	for i := 0; i < size; i += 64 {
		copy(halfText[i:], `","metadata":{"resourceVersion":"`)
	}
	for content, payload := range map[string][]byte{"random": random(size), "half text": halfText} {
		for name, key := range keys {
			b.Run(content+"/"+name, func(b *testing.B) {
				buffer := withRoom(payload)
				b.SetBytes(size)
				for b.Loop() {
					copy(buffer[HeaderBytes:], payload)
					must(Open(key, "", must(Seal(key, "", buffer))))
				}
			})
		}
	}
}
