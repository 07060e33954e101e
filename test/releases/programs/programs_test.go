//go:build releases

package programs

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/testkit/porttest"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/releases/history"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

const source = "./testdata/f564b88"

// The paths of today's programs. TestMain builds them.
var newNode, newProgram string

func TestMain(m *testing.M) {
	releasetest.Main(m, func(dir string) { newNode, newProgram = filepath.Join(dir, "kiloraft"), filepath.Join(dir, "f564b88") }, source)
}

func TestProgramOfF564b88(t *testing.T) {
	oldNode, oldProgram := releasetest.Binary(t, history.ReleaseF564b88), releasetest.Program(t, history.ReleaseF564b88, source)
	references := map[string][]string{"kv": runOn(t, oldNode, oldProgram, "kv"), "client": runOn(t, oldNode, oldProgram, "client")}
	for _, test := range []struct{ name, part, program string }{
		{"the service KV, without compiling again", "kv", oldProgram},
		{"the service KV", "kv", newProgram},
		{"the Go client", "client", newProgram},
	} {
		t.Run(test.name, func(t *testing.T) {
			want, got := references[test.part], runOn(t, newNode, test.program, test.part)
			if len(got) != len(want) || len(want) < 10 {
				t.Fatalf("f564b88:\n%s\ntoday:\n%s", strings.Join(want, "\n"), strings.Join(got, "\n"))
			}
			for i := range want {
				if got[i] != want[i] {
					t.Errorf("\nf564b88: %s\ntoday:   %s", want[i], got[i])
				}
			}
		})
	}
}

// runOn starts a node as f564b88's manual did, and returns the lines that a part of the program prints.
func runOn(t *testing.T, binary, program, part string) []string {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	address := porttest.Reserve(t)
	node := subprocess.Command(ctx, binary, "start", "--insecure", "--store", filepath.Join(t.TempDir(), "store"), "--listen", address, "--http", "", "--initial-shards", "2")
	defer subprocess.StartInTest(t, node).Kill()
	out, err := exec.CommandContext(ctx, program, part, address).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, part, err, out)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}
