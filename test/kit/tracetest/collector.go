package tracetest

import (
	"context"
	"net"
	"slices"
	"sync"
	"testing"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
)

// Collector keeps the spans that it gets. It is safe for concurrent use.
type Collector struct {
	collectorpb.UnimplementedTraceServiceServer
	Address string

	mu        sync.Mutex
	byService map[string][]*tracepb.Span
}

// Start serves on loopback until the test ends.
func Start(t testing.TB) *Collector {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c, server := &Collector{Address: l.Addr().String(), byService: map[string][]*tracepb.Span{}}, grpc.NewServer()
	collectorpb.RegisterTraceServiceServer(server, c)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return c
}

// Export implements collectorpb.TraceServiceServer.
func (c *Collector) Export(_ context.Context, q *collectorpb.ExportTraceServiceRequest) (
	*collectorpb.ExportTraceServiceResponse, error,
) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range q.ResourceSpans {
		var service string
		for _, a := range r.Resource.GetAttributes() {
			if a.Key == "service.name" {
				service = a.Value.GetStringValue()
			}
		}
		for _, scope := range r.ScopeSpans {
			c.byService[service] = append(c.byService[service], scope.Spans...)
		}
	}
	return new(collectorpb.ExportTraceServiceResponse), nil
}

// Spans returns what a service has sent so far.
func (c *Collector) Spans(service string) []*tracepb.Span {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.byService[service])
}
