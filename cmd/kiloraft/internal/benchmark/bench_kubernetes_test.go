package benchmark

import (
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func TestBenchKubernetesWithoutAStore(t *testing.T) {
	r := clitest.Command{}.Run(t, "bench", "kubernetes", "--timeout", "100ms", "--endpoints", porttest.Reserve(t))
	if r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, "no endpoint serves etcd's API: ") || strings.Contains(r.Stderr, "rpc error") || r.Stdout != "" {
		t.Errorf("%+v", r)
	}
}

// etcdTarget connects to nothing.
func TestPlaintextToAnotherMachineMustBeAskedFor(t *testing.T) {
	cc := &cli.Context{}
	cc.Global.Endpoints = []string{"http://etcd1.invalid:2379", "http://etcd2.invalid:2379"}
	if got, err := etcdTarget(cc, etcdTLS{}); err != nil || !slices.Equal(got.Endpoints, []string{"etcd1.invalid:2379", "etcd2.invalid:2379"}) {
		t.Errorf("%+v, %v", got, err)
	}
	cc.Global.Endpoints[1] = "etcd2.invalid:2379"
	if _, err := etcdTarget(cc, etcdTLS{}); err == nil || !strings.Contains(err.Error(), "needs TLS") {
		t.Error(err)
	}
}
