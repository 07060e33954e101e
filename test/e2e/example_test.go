package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestElasticExample runs docs/examples/elastic.sh against a demo of four nodes. The script
// checks every step itself. The test checks that each output of a command is one JSON
// document.
func TestElasticExample(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	script, err := filepath.Abs("../../docs/examples/elastic.sh")
	if err != nil {
		t.Fatal(err)
	}
	documents := t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, binaryPath, "demo", "--nodes", "4", "--shards", "1", "--exec", "sh '"+script+"'")
	cmd.Env = append(os.Environ(), "ELASTIC_JSON="+documents)
	// On SIGTERM the demo stops its nodes. If it is killed, they are killed too.
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 30 * time.Second
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	if !strings.Contains(out.String(), "elastic: ok") {
		t.Errorf("exit code 0 without the last message:\n%s", out.String())
	}
	names, err := filepath.Glob(filepath.Join(documents, "*.json"))
	if err != nil || len(names) < 60 {
		t.Errorf("%d documents, want 60 or more; %v\n%s", len(names), err, out.String())
	}
	for _, name := range names {
		b, err := os.ReadFile(name)
		if err != nil || !json.Valid(b) {
			t.Errorf("%s is not one JSON document: %v\n%s", name, err, b)
		}
	}
}
