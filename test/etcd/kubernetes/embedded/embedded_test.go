// Package embedded links an embedded store and Kubernetes' storage layer into one program.
package embedded

import (
	"os"
	"os/exec"
	"strings"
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

// `make etcd-suites` runs it in test/etcd.
func TestTheDocumentedReplacementIsUsed(t *testing.T) {
	const format = "{{.Version}} replace {{.Path}} => {{.Replace.Path}} {{.Replace.Version}}"
	listed, err := exec.Command("go", "list", "-C", "kubernetes", "-m", "-f", format, "go.etcd.io/raft/v3").Output()
	selected, line, _ := strings.Cut(string(listed), " ")
	if err != nil || strings.Contains(line, selected) {
		t.Fatalf("no replacement is used, or none is needed: %s, %v", listed, err)
	}
	if doc, err := os.ReadFile("../../server/embedded/doc.go"); !strings.Contains(string(doc), line) {
		t.Errorf("the documentation lacks %q: %v", line, err)
	}
}
