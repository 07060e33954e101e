package backups

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/shard"
)

// Each is refused before a location or a cluster is touched.
func TestWrongUsage(t *testing.T) {
	for _, c := range []struct{ line, message string }{
		{"backup", "a subcommand is missing: run, list, verify or stop"},
		{"backup run", "--to is missing"},
		{"backup run --to b --keep 7", "must be a duration"},
		{"backup run --to b --keep 0", "must be a duration"},
		{"backup run --to b --rate 50", "is a unit missing"},
		{"backup run --to b --rate 100Mbit/s", "must be bytes per second"},
		{"backup run --to b --key-file=", "--key-file is empty"},
		{"backup run --to b --skip-users", "needs --once"},
		{"backup list", "--from is missing"},
		{"backup list b", "--from b"},
		{"backup verify --from=", "--from is missing"},
		{"restore", "--from is missing"},
		{"restore --from b --revision 0", "must be a number from 1"},
		{"restore --from b --revision 5 --time @1700000000", "not both"},
		{"restore --from b --time 2026-03-01T14:05", "must have a zone: write 2026-03-01T14:05:00Z for UTC"},
		{"restore --from b --time 2026-03-01T14:05Z x", "needs quotes"},
		{"restore --from b --time 10m ago", "needs quotes"},
		{"restore --from b --time=", "must be a time"},
		{"restore --from b --time 0001-01-01T00:00:00Z", "1970"},
		{"restore --from b --prefix=", "--prefix is empty"},
		{"restore --from b --prefix a --as=", "--as is empty"},
		{`restore --from b --prefix a\q`, "a backslash is written"},
		{"restore --from b --as a", "--prefix is missing"},
		{"restore --from b --overwrite", "--prefix is missing"},
		{"restore --from b --min-revision 9000000000000000000", "the limit is"},
		{"restore --from b --prefix a --replace", "pass --overwrite"},
		{"restore --cancel --dry-run", "--cancel has no --dry-run"},
	} {
		t.Run(c.line, func(t *testing.T) {
			clitest.Command{}.Run(t, strings.Fields(c.line)...).Fails(t, cli.ExitUsage, c.message)
		})
	}
}

// newKeyFile returns the path of a key. Different seeds give different keys.
func newKeyFile(t *testing.T, seed string) string {
	path := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(path, []byte(strings.Repeat("0123456789abcd"+seed, 4)), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// newRepository returns the folder of a repository without a backup. keyFile may be empty.
func newRepository(t *testing.T, keyFile string) string {
	dir := t.TempDir()
	l, err := location.Open(t.Context(), dir, location.Options{})
	var key *repository.Key
	if err == nil && keyFile != "" {
		key, err = repository.ReadKeyFile(keyFile)
	}
	if err == nil {
		_, err = repository.Create(t.Context(), l, key, shard.ClusterID{1}, time.Now())
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestRefusalsNameTheNextStep(t *testing.T) {
	key := newKeyFile(t, "ef")
	plain, encrypted := newRepository(t, ""), newRepository(t, key)
	run := func(t *testing.T, line string) clitest.Result {
		return clitest.Command{}.Run(t, strings.Fields(line)...)
	}
	for _, command := range []string{"backup list", "backup verify", "restore"} {
		t.Run(command, func(t *testing.T) {
			run(t, command+" --from "+t.TempDir()).Fails(t, cli.ExitNotFound, "no backup", "mounted")
			run(t, command+" --from "+encrypted).Fails(t, cli.ExitFailed, "pass --key-file")
			run(t, command+" --from "+encrypted+" --key-file "+newKeyFile(t, "ee")).Fails(t, cli.ExitFailed, "wrong key", "--key-file")
			run(t, command+" --from "+plain+" --key-file "+key).Fails(t, cli.ExitFailed, "omit --key-file")
		})
	}
	run(t, "backup list --from "+plain).Succeeds(t, "nothing is restorable", "not encrypted")
	run(t, "backup list -o json --key-file "+key+" --from "+encrypted).HasJSON(t, `{"encrypted": true, "windows": [], "full_backups": []}`)
	if r := run(t, "backup verify --from "+plain); r.Code != cli.ExitFailed || !strings.Contains(r.Stdout, "nothing is restorable") {
		t.Errorf("a repository without a backup passes: %+v", r)
	}
}

// What `backup list` prints of a window lies in the window when it is given to --time.
func TestPrintedTimesAreRestorable(t *testing.T) {
	start := time.Date(2026, 3, 1, 14, 5, 0, 123_456_789, time.FixedZone("", 3600))
	for _, length := range []time.Duration{0, time.Microsecond, time.Millisecond, time.Hour} {
		w := repository.Window{FirstTime: start, LastTime: start.Add(length)}
		first, last := windowTimes(w)
		for _, text := range []string{first, last} {
			if got, err := input.ParseTime(text, start); err != nil || got.Before(w.FirstTime) || got.After(w.LastTime) {
				t.Errorf("a window of %v: %s is %v, %v", length, text, got, err)
			}
		}
	}
}
