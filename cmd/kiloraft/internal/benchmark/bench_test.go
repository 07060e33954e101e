package benchmark

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func TestBench(t *testing.T) {
	cputest.Long(t)
	address := clitest.Serve(t, &clitest.Cluster{Status: clitest.HealthyStatus()})
	line := []string{"bench", "get", "--load", "--clients", "2", "--keys", "100", "--duration", "1s", "--warmup", "0s", "--endpoints", address}
	c := clitest.Command{Store: clitest.NewStore()}
	var got map[string]any
	r := c.Run(t, append(line, "-o", "json")...)
	clitest.ReadJSON(t, r, &got)
	latency, ok := got["latency_ms"].(map[string]any)
	if !ok || got["ops"].(float64) <= 0 || got["errors"] != 0.0 || got["ops_per_sec"].(float64) <= 0 {
		t.Errorf("report: %v", got)
	}
	for _, p := range []string{"p50", "p95", "p99", "p999", "max"} {
		if v, ok := latency[p].(float64); !ok || v <= 0 {
			t.Errorf("%s is %v", p, latency[p])
		}
	}
	if environment := got["environment"].(map[string]any); environment["kiloraft"] != clitest.Build.String() || environment["cores"].(float64) < 1 {
		t.Errorf("environment: %v", environment)
	}
	if cluster := got["cluster"].(map[string]any); cluster["shards"] != 9.0 || cluster["nodes"] != 1.0 {
		t.Errorf("cluster: %v", cluster)
	}
	if !strings.Contains(r.Stderr, "100 keys (preloaded)") {
		t.Errorf("stderr: %q", r.Stderr)
	}
	c.Run(t, line...).Succeeds(t, "\nlatency   p50 ", "\nmachine   ")
}

func TestBenchFailsOnAnyError(t *testing.T) {
	cputest.Long(t)
	c := clitest.Command{Store: clitest.NewStore()}
	c.Fail(&shard.InvalidError{Field: "shard", Reason: "is broken"})
	r := c.Run(t, "bench", "put", "--clients", "2", "--duration", "1s", "--warmup", "0s", "-o", "json", "--endpoints", porttest.Reserve(t))
	if r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, "operations failed; the first error: shard is broken\n") {
		t.Errorf("bench: %+v", r)
	}
	r.Code = cli.ExitDone
	var got map[string]any
	clitest.ReadJSON(t, r, &got) // the report is printed all the same
	if got["errors"].(float64) == 0 || got["cluster"] != nil {
		t.Errorf("report: %v", got)
	}
	c.Fail(nil)
	c.Run(t, "bench", "get", "--keys", "10", "--duration", "1s", "--warmup", "0s", "--endpoints", porttest.Reserve(t)).Succeeds(t, "found no value")
}

func TestBenchInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	c := clitest.Command{Store: clitest.NewStore()}
	defer cancel()
	var commands atomic.Int64
	c.Intercept(func(*shard.Command) error {
		if commands.Add(1) == 300 { // the run has begun
			cancel()
		}
		return nil
	})
	r := c.RunContext(t, ctx, "bench", "put", "--clients", "1", "--keys", "10", "--duration", "1h", "--warmup", "0s", "--endpoints", porttest.Reserve(t))
	if r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, "interrupted") || !strings.Contains(r.Stdout, "the run was interrupted") {
		t.Errorf("bench: %+v", r)
	}
}

// Whatever ends a run, only the keys of others are left.
func TestBenchRemovesItsKeys(t *testing.T) {
	line := []string{"--clients", "2", "--keys", "10", "--duration", "1h", "--warmup", "0s", "--endpoints", porttest.Reserve(t)}
	user := []string{"a", "kiloraft-bench", "kiloraft-bench/notes", "kiloraft-bench0", "z"}
	c := clitest.Command{Store: clitest.NewStore()}
	c.Put(user...)
	batchesFail := false
	// A run is interrupted after so many commands that it has written each of its keys.
	run := func(args ...string) clitest.Result {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		var commands atomic.Int64
		c.Intercept(func(cmd *shard.Command) error {
			if commands.Add(1) == 300 {
				cancel()
			}
			if batchesFail && cmd.Kind == shard.KindBatch {
				return shard.ErrUndetermined
			}
			return nil
		})
		return c.RunContext(t, ctx, append(args, line...)...)
	}
	keys := func() []string { return c.Keys(t) }
	for _, workload := range []string{"put", "mixed", "transfer"} {
		if r := run("bench", workload); !slices.Equal(keys(), user) || !strings.Contains(r.Stderr, "(deleted afterward)") || !strings.Contains(r.Stderr, "benchmark keys deleted: ") {
			t.Errorf("bench %s leaves %q: %+v", workload, keys(), r)
		}
	}
	for _, args := range [][]string{{"bench", "get", "--load"}, {"bench", "put", "--keep"}} {
		if r := run(args...); len(keys()) != len(user)+10 || !strings.Contains(r.Stderr, "(kept afterward); to delete them, run `kiloraft kv del-range --prefix kiloraft-bench/`") {
			t.Errorf("%v leaves %q: %+v", args, keys(), r)
		}
	}
	if r := run("bench", "get"); len(keys()) != len(user)+10 || strings.Contains(r.Stdout, "found no value") || strings.Contains(r.Stderr, "remove") {
		t.Errorf("a run that writes nothing leaves %q: %+v", keys(), r)
	}
	batchesFail = true
	if r := run("bench", "put"); r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, "\nfailed to delete the benchmark keys: "+shard.ErrUndetermined.Error()) ||
		!strings.Contains(r.Stderr, "`kiloraft kv del-range --prefix kiloraft-bench/`; see `kiloraft doctor`\nkiloraft: bench: ") {
		t.Errorf("a removal that fails: %+v", r)
	}
}

// Without a terminal every report has a line of its own, except those of the warmup.
func TestBenchProgressWithoutTerminal(t *testing.T) {
	var b bytes.Buffer
	show := benchProgress(output.NewProgressLine(&b))
	show(bench.Progress{Phase: "warmup", Elapsed: time.Second})
	for _, seconds := range []time.Duration{5, 10, 12} {
		show(bench.Progress{Phase: "run", Elapsed: seconds * time.Second, Of: 12 * time.Second})
	}
	if lines := strings.Split(strings.TrimSpace(b.String()), "\n"); len(lines) != 3 || !strings.HasPrefix(lines[0], "5s") || strings.Contains(b.String(), "\r") {
		t.Errorf("progress: %q", b.String())
	}
}

// On a terminal the load has a line of its own, and the run replaces the warmup.
func TestBenchProgressOnTerminal(t *testing.T) {
	var b bytes.Buffer
	line := output.NewProgressLine(&b)
	line.OnTerminal = true
	show := benchProgress(line)
	for _, p := range []bench.Progress{{Phase: "load", Elapsed: time.Second, Keys: 10}, {Phase: "warmup", Elapsed: time.Second},
		{Phase: "run", Elapsed: time.Second, Of: time.Minute}, {Phase: "run", Elapsed: 2 * time.Second, Of: time.Minute}} {
		show(p)
	}
	line.End()
	if strings.Count(b.String(), "\n") != 2 || strings.Count(b.String(), "\r\x1b[K") != 4 {
		t.Errorf("progress: %q", b.String())
	}
}

func TestSplitRequestsHaveEachKeyOnce(t *testing.T) {
	c := bench.Config{Prefix: benchPrefix, Distribution: bench.Uniform}
	for shards, want := range map[int]int{1: 0, 2: 1, 1001: 1, 1002: 2, maxBenchShards: 100} {
		keys := c.SplitKeys(shards)
		requests := splitRequests(keys)
		if len(requests) != want {
			t.Errorf("%d shards take %d requests, want %d", shards, len(requests), want)
		}
		if slices.ContainsFunc(requests, func(r [][]byte) bool { return len(r) > splitRequestKeysMax }) {
			t.Errorf("%d shards: a request has too many keys", shards)
		}
		sent := slices.Concat(requests...)
		slices.SortFunc(sent, bytes.Compare)
		if !slices.EqualFunc(sent, keys, bytes.Equal) {
			t.Errorf("%d shards: the requests have other keys", shards)
		}
	}
}
