//go:build releases

package upgrade

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/releases/history"
)

// patience bounds every wait. Only a failure uses it up.
const patience = 2 * time.Minute

// The paths of today's programs. TestMain builds them.
var today, todaysLoad, todaysReplay string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "kiloraft-upgrade")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	today, todaysLoad, todaysReplay = filepath.Join(dir, "kiloraft"), filepath.Join(dir, "load"), filepath.Join(dir, "replay")
	code := 1
	if out, err := exec.Command("go", "build", "-trimpath", "-o", dir, "github.com/kiloraft/kiloraft/cmd/kiloraft", "./load", "./replay").CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "building today's programs: %v\n%s", err, out)
	} else {
		code = m.Run()
	}
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// earlier is an earlier cluster version, with the path of its binary.
type earlier struct {
	history.EarlierVersion
	binary string
}

// forEarlierVersions runs a test for each earlier cluster version, in parallel with other tests. With -short it
// leaves out the versions that no release has.
func forEarlierVersions(t *testing.T, test func(t *testing.T, old earlier)) {
	t.Parallel()
	for _, e := range history.EarlierVersions {
		if testing.Short() && !slices.Contains(history.Releases, e.Commit) {
			continue
		}
		t.Run(e.Commit, func(t *testing.T) { test(t, earlier{e, binaryOf(t, e.Commit)}) })
	}
}

func binaryOf(t *testing.T, commit string) string {
	t.Helper()
	path, err := history.Binary(commit)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// programOf compiles the program in dir with the packages of a commit.
func programOf(t *testing.T, commit, dir string) string {
	t.Helper()
	path, err := history.Program(commit, dir)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// eventually waits until a state is reached: check returns nil.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("after %v: %v", patience, err)
		}
	}
}

// lacks returns an error unless text contains all phrases.
func lacks(text string, phrases ...string) error {
	for _, phrase := range phrases {
		if !strings.Contains(text, phrase) {
			return fmt.Errorf("%q is not in:\n%s", phrase, text)
		}
	}
	return nil
}

func expectText(t *testing.T, text string, phrases ...string) {
	t.Helper()
	if err := lacks(text, phrases...); err != nil {
		t.Error(err)
	}
}
