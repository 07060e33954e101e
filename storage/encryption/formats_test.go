package encryption

import (
	"bytes"
	"flag"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

func TestFormatOfAnEncryptedFile(t *testing.T) {
	salt, plain := bytes.Repeat([]byte{7}, saltBytes), []byte("a body that is longer than two blocks of AES")
	fields, stream := firstKey.newHeader(salt)
	body := make([]byte, len(plain))
	stream.XOR(body, plain, 0)

	s := goldentest.NewSamples(t, "v16_encrypted_file", *update)
	s.Text("key", "%s", firstLine)
	s.Text("fingerprint", "%s", firstKey)
	s.Bytes("header, which zeros fill up", fields)
	s.Text("bytes of the header", "%d", HeaderBytes)
	s.Text("plain body", "%s", plain)
	s.Bytes("body", body)
	s.Check()

	base := vfs.NewMem()
	write(base, "1.sst", slices.Concat(fields, make([]byte, HeaderBytes-len(fields)), body))
	if got, err := read(Wrap(base, firstKey), "1.sst"); err != nil || !bytes.Equal(got, plain) {
		t.Errorf("the file reads as %q, %v", got, err)
	}
}

func FuzzHeader(f *testing.F) {
	sound, _ := key.newHeader(make([]byte, saltBytes))
	f.Add(sound)
	f.Add(sound[:20])
	f.Fuzz(func(t *testing.T, b []byte) {
		h, keys := must(readHeader(bytes.NewReader(b))), Keys{nil, key}
		if h.Key(keys) != nil && (h.IsCorrupt(keys) || h.IsNewer() || h.Fingerprint() != key.String()) {
			t.Fatalf("%x is accepted", b)
		}
	})
}
