package e2e

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The benchmark runs with TLS, in both ways to name the certificates, beside another key that it leaves alone.
func TestBenchKubernetes(t *testing.T) {
	cputest.Long(t)
	const bench = `kiloraft bench kubernetes --nodes 50 --lease-interval 500ms --warmup 0s --compact-interval 200ms --timeout 1m`
	o := run(t, "", "demo", "--secure", "--nodes", "1", "--shards", "2", "--exec", `set -e
		kiloraft kv put other value >&2
		`+bench+` --duration 100ms --pods-per-node 3 --keep >&2
		ca=$KILORAFT_CERTS_DIR/ca.crt cert=$(ls $KILORAFT_CERTS_DIR/client.*.crt)
		KILORAFT_CERTS_DIR= `+bench+` --duration 1s --etcd-cacert $ca --etcd-cert $cert --etcd-key ${cert%.crt}.key --lists-at-once 1 -o json
		echo "keys: $(kiloraft kv scan | grep -c -e other -e bench)" >&2`)
	if o.Code != 0 || !strings.Contains(o.Stderr, "keys: 1\n") {
		t.Fatalf("%+v", o)
	}
	var report struct {
		Ops, Events, Objects, Lists, Compactions uint64
		Lost                                     *uint64            `json:"lost_events"`
		Latency                                  map[string]float64 `json:"latency_ms"`
	}
	decodeJSON(t, o.Stdout, &report)
	if report.Ops == 0 || report.Events != 3*report.Ops || report.Lost == nil || report.Latency["p999"] <= 0 || report.Lists == 0 ||
		report.Objects < 200 || report.Compactions != 0 {
		t.Error(o.Stdout)
	}
}
