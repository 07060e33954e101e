package e2e

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// A run removes the boundaries that it has made, also after an interrupt. It leaves the one that an operator has made
// at one of its split keys.
func TestBenchRemovesItsBoundaries(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	o := run(t, "", "demo", "--nodes", "1", "--shards", "1", "--exec", `set -e
		kiloraft shard split --at kiloraft-bench/8000 >&2
		state() { echo "left: $(kiloraft shard list --prefix kiloraft-bench/ | grep -o 'kiloraft-bench/[0-9a-f]*' | xargs) $(kiloraft kv scan | grep -c bench)." >&2; }
		kiloraft bench ycsb a --keys 500 --clients 8 -p operationcount=500 --shards 4 -o json
		state
		kiloraft bench put --keys 500 --clients 2 --warmup 0s --duration 1h --shards 4 >&2 &
		until kiloraft kv scan --limit 1 | grep -q bench; do sleep 0.05; done
		kill -TERM $!
		wait
		state`)
	if o.Code != 0 || strings.Count(o.Stderr, "shard boundaries removed: 2\n") != 2 ||
		strings.Count(o.Stderr, "left: kiloraft-bench/8000 kiloraft-bench/8000 0.\n") != 2 {
		t.Fatalf("%+v", o)
	}
	var report struct {
		Ops  int
		Load struct{ Shards, Nodes int }
	}
	if decodeJSON(t, o.Stdout, &report); report.Ops != 500 || report.Load.Shards != 4 || report.Load.Nodes != 1 {
		t.Error(o.Stdout)
	}
}
