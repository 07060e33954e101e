package certs

import (
	"crypto/x509"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// makeCerts makes a folder with an authority and three certificates: of a node at 127.0.0.1 and
// localhost, of the client alice, and of the admin root.
func makeCerts(t testing.TB) string {
	t.Helper()
	r := Request{Dir: filepath.Join(t.TempDir(), "certs")}
	_, err := CreateCA(r)
	ok(t, err)
	_, err = CreateNode(r, []string{"127.0.0.1", "localhost"})
	ok(t, err)
	_, err = CreateClient(r, "alice", false)
	ok(t, err)
	_, err = CreateClient(r, "root", true)
	ok(t, err)
	return r.Dir
}

func ok(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// forge makes a certificate with the authority of dir, after change has modified it.
func forge(t *testing.T, dir, name string, role Role, hosts []string, change func(*x509.Certificate)) {
	t.Helper()
	r := Request{Dir: dir, Overwrite: true, ValidFor: time.Hour}
	ok(t, r.check(0))
	ca, err := r.authority()
	ok(t, err)
	c := r.certificate("forged", role, hosts, time.Now().Add(time.Hour))
	change(c)
	_, err = r.issue(c, name, role, ca)
	ok(t, err)
}

// wantError checks that the text of an error has all of the words.
func wantError(t *testing.T, err error, words ...string) {
	t.Helper()
	if err == nil {
		t.Errorf("no error, want one with %q", words)
		return
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("the error %q lacks %q", err, w)
		}
	}
}

// testLog is a log whose messages a test can wait for.
type testLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (n *testLog) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.text.Write(p)
}

func (n *testLog) logger() *slog.Logger { return slog.New(slog.NewTextHandler(n, nil)) }

func (n *testLog) count(words string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strings.Count(n.text.String(), words)
}

// waitFor waits until the log has the words.
func (n *testLog) waitFor(t *testing.T, words string) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); n.count(words) == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			n.mu.Lock()
			defer n.mu.Unlock()
			t.Errorf("the log lacks %q:\n%s", words, n.text.String())
			return
		}
	}
}

func modeOf(t *testing.T, path string) os.FileMode {
	t.Helper()
	info, err := os.Stat(path)
	ok(t, err)
	return info.Mode().Perm()
}
