package repository

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestKeyNotations(t *testing.T) {
	for seed := range 500 { // some begin like UTF-16, or end like a line
		secret := sha256.Sum256([]byte{byte(seed), byte(seed >> 8)})
		digits := hex.EncodeToString(secret[:])
		for _, content := range []string{
			string(secret[:]), string(secret[:]) + "\n", string(secret[:]) + "\r\n",
			digits, digits + "\n", "\ufeff" + strings.ToUpper(digits) + "\r\n", ` "0x` + digits + `" `, digits[:60] + "\n" + digits[60:] + "\n",
			"\xff\xfe" + strings.Join(strings.Split(digits+"\r\n", ""), "\x00") + "\x00",
			"\xfe\xff\x00" + strings.Join(strings.Split(digits, ""), "\x00"), digits + "\r",
			base64.StdEncoding.EncodeToString(secret[:]) + "\n", base64.RawURLEncoding.EncodeToString(secret[:]),
		} {
			if key, err := ParseKey([]byte(content)); err != nil || !bytes.Equal(key.secret, secret[:]) {
				t.Fatalf("%q: %v", content, err)
			}
		}
	}
}

func TestWeakKeys(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	for content, want := range map[string]string{
		"":                                      "it is empty",
		" \r\n":                                 "it is empty",
		"hunter2\n":                             "needs 32",
		"correct horse battery staple too":      "32 random bytes",
		"5f4dcc3b5aa765d61d8327deb882cf99":      "has 16 bytes",
		"5f4dcc3b5aa765d61d8327deb882cf9":       "31 hexadecimal digits",
		strings.Repeat("5\x00f\x00", 32):        "UTF-16 without a byte order mark; save it as UTF-8",
		strings.Repeat("5f4dcc3b5aa765d6\r", 4): "CR alone",
		strings.Repeat("0", 64):                 "not random",
		strings.Repeat("\x00", 32):              "not random",
		"-----BEGIN PRIVATE KEY-----\nMC4CAQA":  "32 random bytes",
		strings.Repeat("0123456789", 1000):      "too large",
	} {
		check(os.WriteFile(path, []byte(content), 0o600))
		_, err := ReadKeyFile(path)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "openssl rand") {
			t.Errorf("%.40q: got %v, want %q", content, err, want)
		}
	}
}

func TestKeyIsNotPrinted(t *testing.T) {
	if got := fmt.Sprintf("%v %+v %#v %x", testKey, *testKey, testKey, testKey); got != "(key) (key) (key) (key)" {
		t.Error(got)
	}
}
