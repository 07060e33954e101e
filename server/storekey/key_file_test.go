//go:build unix

package storekey

import (
	"context"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
)

var keyLine = strings.Repeat("ab01", 16)

func TestKeyFileInsideTheStoreIsRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	line := []byte(keyLine)
	must(t, errors.Join(os.MkdirAll("n1/sub", 0o700), os.Mkdir("n10", 0o700), os.WriteFile("n1/sub/keys", line, 0o600),
		os.WriteFile("n10/keys", line, 0o600), os.Symlink("n1/sub/keys", "inward"), os.Symlink("../n10/keys", "n1/outward"),
		os.Symlink("n1", "alias")))
	for _, c := range []struct {
		path, dir string
		inside    bool
	}{
		{"n1/sub/keys", "n1", true}, {"inward", "n1", true}, {"n1/sub/keys", "alias/", true},
		{"n10/keys", "n1", false}, {"n1/outward", "n1", false}, {"n10/keys", "new", false},
	} {
		keys, err := Read(t.Context(), c.path, c.dir)
		if refused := err != nil && strings.Contains(err.Error(), "is inside"); refused != c.inside || (len(keys) == 0) != c.inside {
			t.Errorf("%+v: %s, %v", c, keys, err)
		}
	}
}

func TestKeysComeFromAPipe(t *testing.T) {
	pipe := t.TempDir() + "/keys"
	must(t, syscall.Mkfifo(pipe, 0o600))
	go os.WriteFile(pipe, []byte(keyLine), 0)
	if keys, err := Read(t.Context(), pipe, "store"); err != nil || len(keys) != 1 {
		t.Errorf("%s, %v", keys, err)
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if _, err := Read(stopped, pipe, "store"); !errors.Is(err, context.Canceled) {
		t.Errorf("a pipe without a writer: %v", err)
	}
	must(t, os.WriteFile(pipe, nil, 0)) // ends the reader
}
