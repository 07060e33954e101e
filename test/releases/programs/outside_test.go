//go:build releases

package programs

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/releases/history"
)

// The other module begins with this one's requirements, so it needs no network. Go compiles Kiloraft's packages once more
// for it, which takes a minute.
func TestStoreInAnotherModule(t *testing.T) {
	cputest.Long(t)
	const module = "github.com/kiloraft/kiloraft"
	root, err := history.Root()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for _, file := range []string{root + "/go.mod", root + "/go.sum", "testdata/outside/store_test.go"} {
		content, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, filepath.Base(file)), content, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	run := func(args ...string) string {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), "GOPROXY=off", "GOWORK=off")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("go %s: %v\n%s", args[0], err, out)
		}
		return string(out)
	}
	run("mod", "edit", "-module=example.org/app", "-require="+module+"@v0.0.0", "-replace="+module+"="+root)
	if out := run("test", "-trimpath", "-count=1", "-vet=off", "-v"); !strings.Contains(out, "--- PASS: TestBothClients") {
		t.Errorf("the test did not run:\n%s", out)
	}
}
