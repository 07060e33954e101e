package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"go.uber.org/goleak"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// binaryPath is the path of the kiloraft under test. TestMain builds it.
var binaryPath string

func TestMain(m *testing.M) {
	subprocess.DisableTestCache()
	dir, err := os.MkdirTemp("", "kiloraft-e2e")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	binaryPath = filepath.Join(dir, "kiloraft")
	build := exec.Command("go", "build", "-o", binaryPath, "github.com/kiloraft/kiloraft/cmd/kiloraft")
	if out, err := build.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "building kiloraft: %v\n%s", err, out)
		os.Exit(1)
	}
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		_ = os.RemoveAll(dir)
		os.Exit(code)
	}))
}
