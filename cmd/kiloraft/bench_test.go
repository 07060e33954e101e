package main

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/bench"
	"github.com/kiloraft/kiloraft/internal/porttest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestBench(t *testing.T) {
	address := serveFake(t, &fakeCluster{status: func() (*kiloraftpb.StatusResponse, error) { return healthyStatus(), nil }})
	line := []string{"bench", "get", "--load", "--clients", "2", "--keys", "100", "--duration", "1s", "--warmup", "0s", "--endpoints", address}
	c := command{client: newFakeClient()}
	var got map[string]any
	r := c.run(t, append(line, "-o", "json")...)
	decode(t, r, &got)
	latency, ok := got["latency_ms"].(map[string]any)
	if !ok || got["ops"].(float64) <= 0 || got["errors"] != 0.0 || got["ops_per_sec"].(float64) <= 0 {
		t.Errorf("report: %v", got)
	}
	for _, p := range []string{"p50", "p95", "p99", "p999", "max"} {
		if v, ok := latency[p].(float64); !ok || v <= 0 {
			t.Errorf("%s is %v", p, latency[p])
		}
	}
	if environment := got["environment"].(map[string]any); environment["kiloraft"] != versionText() || environment["cores"].(float64) < 1 {
		t.Errorf("environment: %v", environment)
	}
	if cluster := got["cluster"].(map[string]any); cluster["shards"] != 9.0 || cluster["nodes"] != 1.0 {
		t.Errorf("cluster: %v", cluster)
	}
	if !strings.Contains(r.stderr, "loading all keys first; 100 keys") {
		t.Errorf("stderr: %q", r.stderr)
	}
	if r := c.run(t, line...); r.code != exitDone || !strings.Contains(r.stdout, "\nlatency   p50 ") || !strings.Contains(r.stdout, "\nmachine   ") {
		t.Errorf("bench: %+v", r)
	}
}

func TestBenchFailsOnAnyError(t *testing.T) {
	c := command{client: newFakeClient()}
	c.client.err = errors.New("no leader")
	r := c.run(t, "bench", "put", "--clients", "2", "--duration", "1s", "--warmup", "0s", "-o", "json", "--endpoints", porttest.Reserve(t))
	if r.code != exitFailed || !strings.Contains(r.stderr, "operations failed; the first error: no leader\n") {
		t.Errorf("bench: %+v", r)
	}
	r.code = exitDone
	var got map[string]any
	decode(t, r, &got) // the report is printed all the same
	if got["errors"].(float64) == 0 || got["cluster"] != nil {
		t.Errorf("report: %v", got)
	}
	c.client.err = nil
	if r := c.run(t, "bench", "get", "--keys", "10", "--duration", "1s", "--warmup", "0s", "--endpoints", porttest.Reserve(t)); r.code != exitDone || !strings.Contains(r.stdout, "found no value") {
		t.Errorf("misses without --load: %+v", r)
	}
}

func TestBenchInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	c := command{client: newFakeClient()}
	timer := time.AfterFunc(50*time.Millisecond, cancel)
	defer timer.Stop()
	r := c.runContext(t, ctx, "bench", "put", "--clients", "1", "--keys", "10", "--duration", "1h", "--warmup", "0s", "--endpoints", porttest.Reserve(t))
	if r.code != exitFailed || !strings.Contains(r.stderr, "interrupted") || !strings.Contains(r.stdout, "the run was interrupted") {
		t.Errorf("bench: %+v", r)
	}
}

// Whatever ends a run, only the keys of others are left.
func TestBenchRemovesItsKeys(t *testing.T) {
	line := []string{"--clients", "2", "--keys", "10", "--duration", "1h", "--warmup", "0s", "--endpoints", porttest.Reserve(t)}
	user := []string{"a", "kiloraft-bench", "kiloraft-bench0", "z"}
	c := command{client: newFakeClient()}
	for _, key := range user {
		if _, err := c.client.put([]byte(key), nil); err != nil {
			t.Fatal(err)
		}
	}
	run := func(args ...string) result {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		defer time.AfterFunc(50*time.Millisecond, cancel).Stop()
		return c.runContext(t, ctx, append(args, line...)...)
	}
	keys := func() []string { return slices.Sorted(maps.Keys(c.client.values)) }
	for _, workload := range []string{"put", "mixed", "transfer"} {
		if r := run("bench", workload); !slices.Equal(keys(), user) || !strings.Contains(r.stderr, "are removed in the end") || !strings.Contains(r.stderr, "removed the benchmark's keys: ") {
			t.Errorf("bench %s leaves %q: %+v", workload, keys(), r)
		}
	}
	for _, args := range [][]string{{"bench", "get", "--load"}, {"bench", "put", "--keep"}} {
		if r := run(args...); len(keys()) != len(user)+10 || !strings.Contains(r.stderr, "and remain; `kiloraft kv del-range --prefix kiloraft-bench/` removes them") {
			t.Errorf("%v leaves %q: %+v", args, keys(), r)
		}
	}
	if r := run("bench", "get"); len(keys()) != len(user)+10 || strings.Contains(r.stdout, "found no value") || strings.Contains(r.stderr, "remove") {
		t.Errorf("a run that writes nothing leaves %q: %+v", keys(), r)
	}
	c.client.err, c.client.stopAfter = shard.ErrUnavailable, 2
	if r := run("bench", "put"); r.code != exitFailed || !strings.Contains(r.stderr, "\nkeys of the benchmark are left: unavailable") ||
		!strings.Contains(r.stderr, "`kiloraft kv del-range kiloraft-bench/ kiloraft-bench0` removes them; see `kiloraft doctor`\nkiloraft: bench: ") {
		t.Errorf("a removal that fails: %+v", r)
	}
}

// Without a terminal every report has a line of its own, except those of the warmup.
func TestBenchProgressWithoutTerminal(t *testing.T) {
	var b bytes.Buffer
	show := benchProgress(newProgressLine(&b))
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
	line := &progressLine{w: &b, onTerminal: true}
	show := benchProgress(line)
	for _, p := range []bench.Progress{{Phase: "load", Elapsed: time.Second, Keys: 10}, {Phase: "warmup", Elapsed: time.Second},
		{Phase: "run", Elapsed: time.Second, Of: time.Minute}, {Phase: "run", Elapsed: 2 * time.Second, Of: time.Minute}} {
		show(p)
	}
	line.end()
	if strings.Count(b.String(), "\n") != 2 || strings.Count(b.String(), clearLine) != 4 {
		t.Errorf("progress: %q", b.String())
	}
}
