package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kiloraft/kiloraft/client"
)

func ExampleCallInfo() {
	address, stop := startNode()
	defer stop()
	ctx, endpoints, registry := context.Background(), []string{address}, prometheus.NewRegistry()

	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "kv_call_seconds"}, []string{"call", "failed"})
	retries := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "kv_retries_total"}, []string{"call"})
	registry.MustRegister(seconds, retries)
	onCall := func(_ context.Context, call client.CallInfo) {
		failed := call.Err != nil && !errors.Is(call.Err, client.ErrNotFound)
		seconds.WithLabelValues(call.Name, fmt.Sprint(failed)).Observe(call.Duration.Seconds())
		retries.WithLabelValues(call.Name).Add(float64(call.Attempts - 1))
	}
	c, err := client.Open(ctx, client.Options{Endpoints: endpoints, OnCall: onCall})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	_, _ = c.Get(ctx, []byte("missing"))
	_, _ = c.Put(ctx, nil, nil)
	for _, m := range must(registry.Gather())[0].Metric {
		fmt.Println(m.Label[0].GetValue(), "failed:", m.Label[1].GetValue(), "count:", m.Histogram.GetSampleCount())
	}
	// Output:
	// Get failed: false count: 1
	// Put failed: true count: 1
}
