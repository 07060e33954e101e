//go:build releases

package stores

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/releases/history"
)

// today is the path of the binary under test.
var today string

// patience bounds every wait. Only a failure uses it up.
const patience = 2 * time.Minute

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "kiloraft-stores")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer os.RemoveAll(dir)
	today = filepath.Join(dir, "kiloraft")
	build := exec.Command("go", "build", "-trimpath", "-o", today, "github.com/kiloraft/kiloraft/cmd/kiloraft")
	if out, err := build.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "building kiloraft: %v\n%s", err, out)
		os.Exit(1)
	}
	m.Run()
}

func binaryOf(t *testing.T, release string) string {
	t.Helper()
	path, err := history.Binary(release)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func programOf(t *testing.T, release, name string) string {
	t.Helper()
	path, err := history.Program(release, filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// eventually waits until a state is reached: check returns nil.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		if err := check(); err == nil {
			return
		} else if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}
