//go:build releases

package history

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

func TestBinaryIsTheRelease(t *testing.T) {
	for _, commit := range Tested(testing.Short()) {
		binary, err := Binary(commit)
		if err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command(binary, "version").CombinedOutput(); err != nil || !strings.Contains(string(out), commit[:7]) {
			t.Errorf("the binary of %s says %q, %v", commit, out, err)
		}
	}
}

func TestProgramUsesThePackagesOfTheRelease(t *testing.T) {
	program, err := Program(ReleaseF564b88, "testdata/format")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(program, t.TempDir()).Output(); err != nil || string(out) != "kiloraft store, format 1, ready\n" {
		t.Errorf("the program says %q, %v", out, err)
	}
}

func TestMissingCommitIsAnError(t *testing.T) {
	if _, err := Binary(strings.Repeat("1", 40)); err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Errorf("got %v", err)
	}
}

func TestEntryIsMadeOnceAndWhole(t *testing.T) {
	c := cache{dir: t.TempDir()}
	failure := errors.New("the build fails")
	if _, err := c.entry("file", func(path string) error {
		return errors.Join(os.WriteFile(path, []byte("half"), 0o644), failure)
	}); !errors.Is(err, failure) {
		t.Fatalf("got %v", err)
	}
	var made atomic.Int32
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			path, err := c.entry("file", func(path string) error {
				made.Add(1)
				return os.WriteFile(path, []byte("whole"), 0o644)
			})
			if text, _ := os.ReadFile(path); err != nil || string(text) != "whole" {
				t.Errorf("the entry is %q, %v", text, err)
			}
		})
	}
	wg.Wait()
	if made.Load() != 1 {
		t.Errorf("the entry was made %d times", made.Load())
	}
}
