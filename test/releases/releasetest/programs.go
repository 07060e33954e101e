package releasetest

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/releases/history"
)

// Patience bounds every wait. Only a failure uses it up.
const Patience = 2 * time.Minute

// Main builds today's kiloraft and other packages into one folder, calls built with it, and runs the tests.
func Main(m *testing.M, built func(dir string), packages ...string) {
	subprocess.DisableTestCache()
	var out []byte
	dir, err := os.MkdirTemp("", "kiloraft-releases")
	if err == nil {
		out, err = exec.Command("go", append([]string{"build", "-trimpath", "-o", dir, "github.com/kiloraft/kiloraft/cmd/kiloraft"}, packages...)...).CombinedOutput()
	}
	code := 1
	if err != nil {
		fmt.Fprintf(os.Stderr, "building today's programs: %v\n%s", err, out)
	} else {
		built(dir)
		code = m.Run()
	}
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// Binary returns the path of a commit's kiloraft.
func Binary(t *testing.T, commit string) string {
	t.Helper()
	path, err := history.Binary(commit)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// Program compiles the program in dir with the packages of a commit, and returns its path.
func Program(t *testing.T, commit, dir string) string {
	t.Helper()
	path, err := history.Program(commit, dir)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// Eventually waits until a state is reached: check returns nil.
func Eventually(t *testing.T, check func() error) {
	t.Helper()
	waittest.Eventually(t, "the check passes", check)
}
