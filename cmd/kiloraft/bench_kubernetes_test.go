package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/porttest"
)

func TestBenchKubernetesRefusesBadFlags(t *testing.T) {
	for line, want := range map[string]string{
		"--nodes 0":                     "--nodes: it is 0 and must be between 1 and 5,000,000",
		"--prefix /registry":            "ends with a slash",
		"--pod-size 2MiB":               "--pod-size",
		"--compact yes":                 "auto, always or never",
		"--etcd-cert a":                 "need each other",
		"--etcd-cacert a --certs-dir b": "--certs-dir excludes",
		"more":                          "more",
	} {
		r := command{}.run(t, append([]string{"bench", "kubernetes"}, strings.Fields(line)...)...)
		if r.code != exitUsage || !strings.Contains(r.stderr, want) {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

func TestBenchKubernetesWithoutAStore(t *testing.T) {
	r := command{}.run(t, "bench", "kubernetes", "--timeout", "100ms", "--endpoints", porttest.Reserve(t))
	if r.code != exitFailed || !strings.Contains(r.stderr, "no endpoint serves etcd's API: ") || strings.Contains(r.stderr, "rpc error") || r.stdout != "" {
		t.Errorf("%+v", r)
	}
}

// etcdTarget connects to nothing.
func TestPlaintextToAnotherMachineMustBeAskedFor(t *testing.T) {
	a := &app{}
	a.global.endpoints = []string{"http://etcd1.invalid:2379", "http://etcd2.invalid:2379"}
	if got, err := a.etcdTarget(etcdTLS{}); err != nil || !slices.Equal(got.endpoints, []string{"etcd1.invalid:2379", "etcd2.invalid:2379"}) {
		t.Errorf("%+v, %v", got, err)
	}
	a.global.endpoints[1] = "etcd2.invalid:2379"
	if _, err := a.etcdTarget(etcdTLS{}); err == nil || !strings.Contains(err.Error(), "needs TLS") {
		t.Error(err)
	}
}
