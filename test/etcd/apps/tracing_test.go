package apps

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/tracetest"
)

// spansJoinThoseOfTheAPIServer lets kube-apiserver sample all its requests.
func spansJoinThoseOfTheAPIServer(t *testing.T) {
	s, collector := newShell(t), tracetest.Start(t)
	s.run("export {KILORAFT,ETCD}_{ENABLE_DISTRIBUTED_TRACING=true,DISTRIBUTED_TRACING_SERVICE_NAME=store," +
		"DISTRIBUTED_TRACING_ADDRESS=" + collector.Address + "}\n" +
		loneKubeadm + nodesFunction(t) + pageBlock(t, "kubeadm", 0))
	s.write("tracing.yaml", "apiVersion: apiserver.config.k8s.io/v1beta1\nkind: TracingConfiguration\n"+
		"samplingRatePerMillion: 1000000\nendpoint: "+collector.Address+"\n")
	startAPIServer(s, kubeadmClient, "--tracing-config-file=tracing.yaml").storeAndWatch("traced")
	s.await("a span whose parent is kube-apiserver's", func() error {
		children, parents := collector.Spans("store"), collector.Spans("apiserver")
		for _, child := range children {
			for _, parent := range parents {
				if child.Name == "etcdserverpb.KV/Txn" && bytes.Equal(child.TraceId, parent.TraceId) &&
					bytes.Equal(child.ParentSpanId, parent.SpanId) {
					return nil
				}
			}
		}
		return fmt.Errorf("none among %d and %d spans", len(children), len(parents))
	})
}
