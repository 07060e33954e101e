package surface

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const module = "github.com/kiloraft/kiloraft"

// tree collects the surface of one source tree. It links nothing of that tree, so it works for every release.
type tree struct {
	*testing.T
	dir, binary string
	lines       []string
}

// surfaceOf returns the sorted lines of the tree in dir.
func surfaceOf(t *testing.T, dir string) []string {
	dir, err := filepath.Abs(dir)
	if err != nil {
		t.Fatal(err)
	}
	tr := &tree{T: t, dir: dir, binary: filepath.Join(t.TempDir(), "kiloraft")}
	sources := tr.readSources()
	tr.run("go", "build", "-trimpath", "-buildvcs=false", "-o", tr.binary, "./cmd/kiloraft")
	tr.addGoAPI()
	tr.addMethods(sources)
	tr.addJSON(sources)
	tr.addCommands()
	tr.addNode(sources)
	slices.Sort(tr.lines)
	return slices.Compact(tr.lines)
}

func (t *tree) add(words ...any) {
	t.lines = append(t.lines, strings.TrimSpace(fmt.Sprintln(words...)))
}

// command returns a command that runs in the tree, without the variables of Kiloraft.
func (t *tree) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := subprocess.Command(ctx, name, args...)
	cmd.Dir = t.dir
	return cmd
}

// run returns the output of a command that must succeed.
func (t *tree) run(name string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute) // a build with empty caches
	defer cancel()
	o := subprocess.Run(t.command(ctx, name, args...))
	if o.Code != 0 {
		t.Fatalf("%s %s: exit code %d\n%s", name, strings.Join(args, " "), o.Code, o.Stderr)
	}
	return o.Stdout
}

// sources has the text of Go files without tests, by their paths in the tree.
type sources map[string]string

// readSources reads all of them. So `go test` knows that its cached result is stale when any has changed.
func (t *tree) readSources() sources {
	all, root := sources{}, os.DirFS(t.dir)
	err := fs.WalkDir(root, ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case path == "bin" || path == "test" || path == ".git" && d.IsDir():
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		text, err := fs.ReadFile(root, path)
		all[path] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// find returns the matches of pattern, with their groups, in the files whose paths match files.
func (s sources) find(files, pattern string) (matches [][]string) {
	wanted, re := regexp.MustCompile(files), regexp.MustCompile(pattern)
	for path, text := range s {
		if wanted.MatchString(path) {
			matches = append(matches, re.FindAllStringSubmatch(text, -1)...)
		}
	}
	return matches
}

// addMethods reads etcd's methods from the table of access. A node does not start unless that lists exactly the methods
// that it serves.
func (t *tree) addMethods(s sources) {
	protoPackages := strings.NewReplacer("concurrencypb.Lock", "v3lockpb.Lock", "concurrencypb.", "v3electionpb.",
		"etcdpb.", "etcdserverpb.")
	const row = `(?m)^\s*((?:etcdpb|concurrencypb)\.[A-Za-z]+)_(\w+)_FullMethodName: +([\w |]+),`
	for _, m := range s.find(``, row) {
		t.addCallers(protoPackages.Replace(m[1])+"/"+m[2], m[3])
	}
}

// addCallers adds the role and the kind of user in a row of the table.
func (t *tree) addCallers(method, row string) {
	for _, caller := range []string{"clients", "admins", "nodes", "noIdentity", "anyUser", "rootUser"} {
		if strings.Contains(strings.ToLower(row), strings.ToLower(caller)) {
			t.add("grpc", method, caller)
		}
	}
}

func (t *tree) addJSON(s sources) {
	const tag = `json:"([a-z0-9_]+)`
	for _, m := range s.find(`^cmd/kiloraft/`, tag) {
		t.add("json", m[1])
	}
	for _, m := range s.find(`(^|/)bench/[^/]+$`, tag) {
		t.add("json", m[1], "of bench")
	}
}
