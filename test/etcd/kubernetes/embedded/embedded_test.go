// Package embedded links an embedded store and Kubernetes' storage layer into one program.
package embedded

import (
	"testing"

	"k8s.io/apiserver/pkg/storage/storagebackend"
	"k8s.io/apiserver/pkg/storage/storagebackend/factory"

	"github.com/kiloraft/kiloraft/server/embedded"
)

func TestKubernetesReachesAnEmbeddedStore(t *testing.T) {
	transport := storagebackend.TransportConfig{ServerList: embedded.ForTest(t).Endpoints()}
	prober, err := factory.CreateProber(storagebackend.Config{Transport: transport})
	if err != nil {
		t.Fatal(err)
	}
	defer prober.Close()
	if err := prober.Probe(t.Context()); err != nil {
		t.Error(err)
	}
}
