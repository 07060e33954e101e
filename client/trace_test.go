package client_test

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/rpc/tracing"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/tracetest"
)

type traceKey struct{}

func traceParentOf(ctx context.Context) string {
	header, _ := ctx.Value(traceKey{}).(string)
	return header
}

func withTraceParent(ctx context.Context, header string) context.Context {
	return context.WithValue(ctx, traceKey{}, header)
}

func TestEachRequestOfASampledCallHasASpan(t *testing.T) {
	t.Parallel()
	collector := tracetest.Start(t)
	cluster := clustertest.Start(t, clustertest.Config{Change: func(cfg *server.Config) {
		cfg.Tracing = tracing.Config{Enabled: true, Address: collector.Address, Service: "store"}
	}})
	ctx := t.Context()
	c := must(client.Open(ctx, client.Options{Endpoints: cluster.Endpoints, TraceParent: traceParentOf}))
	defer c.Close()
	header := fmt.Sprintf("00-%x-%x-0", "the-traced-calls", "a-parent")
	for _, unsampled := range []string{"", header + "0", "nonsense", strings.Repeat("x", shard.TraceParentBytesMax+1)} {
		must(c.Put(withTraceParent(ctx, unsampled), []byte("a"), nil))
	}
	ctx = withTraceParent(ctx, header+"1")
	must(c.MultiGet(ctx, keys("a", "b", "c"))) // they share a frame
	must(c.WithPrefix([]byte("p/")).Transact(ctx, func(tx *client.Tx) error {
		must(tx.Revision())
		keysOf(t, tx.Scan(client.ScanOptions{}))
		return tx.Put([]byte("a"), nil)
	}))

	waittest.Until(t, "the spans arrive", func() bool { return len(collector.Spans("store")) >= 5 })
	got := map[string]int{}
	for _, span := range collector.Spans("store") {
		got[span.Name]++
		if string(span.TraceId) != "the-traced-calls" || string(span.ParentSpanId) != "a-parent" {
			t.Errorf("the span %v", span)
		}
	}
	if !maps.Equal(got, map[string]int{"native/get": 3, "native/scan": 1, "native/batch": 1}) {
		t.Errorf("the spans are %v", got)
	}
}

func TestNoTraceContextIsSentBeforeVersion16(t *testing.T) {
	cluster := routertest.NewCluster(1, 3, 1)
	cluster.Version = clusterversion.V15
	cluster.Answer = func(_ shard.NodeID, q *shard.Request, _ *shard.Command) (shard.Response, bool) {
		if q.TraceParent != "" {
			t.Errorf("a request has %q", q.TraceParent)
		}
		return shard.Response{}, false
	}
	c := must(client.Open(t.Context(), client.Options{Endpoints: []string{cluster.AddressOf(1)}, Logger: quiet(),
		Dialer: &routertest.Direct{Cluster: cluster}, TraceParent: traceParentOf}))
	defer c.Close()
	must(c.Put(withTraceParent(t.Context(), "a header"), []byte("a"), nil))
}
