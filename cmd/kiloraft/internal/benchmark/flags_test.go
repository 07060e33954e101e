package benchmark

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func TestWrongCommandLines(t *testing.T) {
	for line, want := range map[string]string{
		"put --shards 8 --keys 4 --distribution sequential": "raise --keys, or lower --shards",
		"put --reads 90":                           "mixed",
		"mixed --reads 101":                        "between 0 and 100",
		"put --p99 5ms":                            "--find-rate",
		"put --find-rate --p99 0s":                 "--p99",
		"put --find-rate --rate 5":                 "--rate",
		"put --prefix " + strings.Repeat("x", 250): "--prefix",
		"ycsb g":                 "from a to f",
		"ycsb a -p fieldcount":   "NAME=VALUE",
		"ycsb a -p fieldcount=x": "fieldcount",
	} {
		r := clitest.Command{}.Run(t, strings.Fields("bench --dry-run "+line)...)
		if r.Code != cli.ExitUsage || !strings.Contains(r.Stderr, want) {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

func plan(t *testing.T, args ...string) (p planRecord) {
	t.Helper()
	clitest.ReadJSON(t, clitest.Command{}.Run(t, slices.Concat([]string{"bench"}, args,
		[]string{"--dry-run", "-o", "json"})...), &p)
	return p
}

func TestReadsSetsTheMix(t *testing.T) {
	for percent, want := range map[string]map[string]float64{"75%": {"get": 0.75, "put": 0.25}, "0": {"put": 1},
		"100": {"get": 1}} {
		if got := plan(t, "mixed", "--reads", percent).Mix; !maps.Equal(got, want) {
			t.Errorf("--reads %s: %v", percent, got)
		}
	}
}

func writeWorkload(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "workload")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestFlagsPrecedeProperties(t *testing.T) {
	file := writeWorkload(t, "recordcount=10\noperationcount=20\nthreadcount=3\ntarget=40\nmaxexecutiontime=50\n")
	numbers := func(args ...string) []float64 {
		p := plan(t, append([]string{"ycsb", file}, args...)...)
		return []float64{float64(p.Keys), float64(p.Ops), float64(p.Clients), p.Rate, p.Seconds}
	}
	for flags, want := range map[string][]float64{
		"":                  {10, 20, 3, 40, 50},
		"-p recordcount=11": {11, 20, 3, 40, 50},
		"--find-rate":       {10, 0, 3, 0, 5},
		"--keys 1 --clients 2 --rate 3 --duration 4s": {1, 0, 2, 3, 4},
	} {
		if got := numbers(strings.Fields(flags)...); !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", flags, got, want)
		}
	}
}

// A run deletes its own keys alone, whatever else is under its prefix.
func TestPrefixesLeaveOtherKeysAlone(t *testing.T) {
	c, endpoint := clitest.Command{Store: clitest.NewStore()}, porttest.Reserve(t)
	file := writeWorkload(t, "recordcount=5\noperationcount=20\nthreadcount=2\nzeropadding=9\n")
	run := func(prefix string, flags ...string) {
		t.Helper()
		var report bench.Report
		r := c.Run(t, append([]string{"bench", "ycsb", file, "--prefix", prefix, "-o", "json", "--endpoints", endpoint},
			flags...)...)
		if clitest.ReadJSON(t, r, &report); report.Ops != 20 || report.NotFound != 0 ||
			report.YCSB.Ignored["zeropadding"] == "" ||
			!strings.Contains(r.Stderr, `"zeropadding" is not honored`) {
			t.Errorf("--prefix %s: %+v", prefix, r)
		}
	}
	user := []string{"m1", "m1/30f4c306000000000", "m1/kiloraft-bench/notes", "m10"}
	c.Put(user...)
	prefixes := []string{"", "m", "m1", "m1/", "kiloraft-bench/3", "kiloraft-bench/a/", `\xff`}
	for _, prefix := range prefixes {
		run(prefix, "--keep")
	}
	for i, prefix := range prefixes {
		run(prefix, "--skip-load")
		run(prefix)
		if keys := c.Keys(t); len(keys) != len(user)+5*(len(prefixes)-i-1) {
			t.Fatalf("--prefix %s leaves %q", prefix, keys)
		}
	}
	if keys := c.Keys(t); !slices.Equal(keys, user) || c.Value(user[1]) != "v" {
		t.Errorf("keys: %q", keys)
	}
}
