package certs

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// FuzzFiles: any content of the files is refused with the name of a file, or is a valid
// certificate of a node.
func FuzzFiles(f *testing.F) {
	valid, files := makeCerts(f), map[string][]byte{}
	for _, name := range []string{"ca.crt", "node.crt", "node.key", "client.alice.crt", "client.alice.key"} {
		files[name] = must(os.ReadFile(filepath.Join(valid, name)))
	}
	f.Add(files["ca.crt"], files["node.crt"], files["node.key"])
	f.Add(files["ca.crt"], files["client.alice.crt"], files["client.alice.key"])
	f.Add(files["node.crt"], files["node.crt"], files["node.key"])
	f.Add(files["node.key"], files["ca.crt"], files["node.crt"])
	f.Add(append(files["ca.crt"], files["ca.crt"]...), files["node.crt"][:200], files["node.key"][:100])
	f.Add([]byte{}, []byte("-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----\n"), []byte{0})
	f.Fuzz(func(t *testing.T, ca, cert, key []byte) {
		dir := t.TempDir()
		for name, text := range map[string][]byte{"ca.crt": ca, "node.crt": cert, "node.key": key} {
			if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		b, err := load(dir, nodeName, "127.0.0.1", time.Now())
		var invalid *shard.InvalidError
		switch {
		case err != nil && (!errors.As(err, &invalid) || filepath.Dir(invalid.Field) != dir):
			t.Fatalf("%v does not name a file", err)
		case err == nil && (b.identity.Role != Node || covers(b.cert.Leaf, "127.0.0.1") != nil):
			t.Fatalf("the certificate of %v is taken for a node's at 127.0.0.1", b.identity)
		}
	})
}

// FuzzDecodePEM checks that a file has the same blocks when they are written again, on Windows.
func FuzzDecodePEM(f *testing.F) {
	f.Add([]byte(pemText("A", []byte{1}) + pemText("B", nil)))
	f.Fuzz(func(t *testing.T, content []byte) {
		for _, block := range decodePEM(content) {
			text := "\ufeff" + strings.ReplaceAll(pemText("CERTIFICATE", block.Bytes), "\n", "\r\n")
			if again := decodePEM([]byte(text)); len(again) != 1 || !bytes.Equal(again[0].Bytes, block.Bytes) {
				t.Fatalf("%q has %v", text, again)
			}
		}
	})
}
