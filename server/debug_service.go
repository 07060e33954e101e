package server

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"runtime/pprof"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// debugService implements pb.DebugServer. Unlike the HTTP port it serves other machines, so it has only what shows no
// contents of memory and no command line.
type debugService struct {
	pb.UnimplementedDebugServer
	metrics  prometheus.Gatherer // without those that name tenants
	stopping <-chan struct{}
}

func (d *debugService) Capture(ctx context.Context, q *pb.CaptureRequest) (*pb.CaptureResponse, error) {
	var content bytes.Buffer
	var err error
	switch q.Kind {
	case "metrics":
		err = d.writeMetrics(&content)
	case "goroutine", "goroutineleak", "heap":
		err = pprof.Lookup(q.Kind).WriteTo(&content, 0)
	case "cpu":
		err = d.profileCPU(ctx, &content, q.Seconds)
	default:
		err = &shard.InvalidError{Field: "kind", Reason: "must be metrics, goroutine, goroutineleak, heap or cpu"}
	}
	if err != nil {
		return nil, err
	}
	return &pb.CaptureResponse{Content: content.Bytes()}, nil
}

func (d *debugService) writeMetrics(w io.Writer) error {
	families, err := d.metrics.Gather()
	for i := 0; i < len(families) && err == nil; i++ {
		_, err = expfmt.MetricFamilyToText(w, families[i])
	}
	return err
}

func (d *debugService) profileCPU(ctx context.Context, w io.Writer, seconds float64) error {
	if !(seconds > 0 && seconds <= api.CPUProfileMax.Seconds()) {
		reason := fmt.Sprintf("must be above 0, and at most %v", api.CPUProfileMax.Seconds())
		return &shard.InvalidError{Field: "seconds", Reason: reason}
	}
	if pprof.StartCPUProfile(w) != nil {
		return &shard.NotReadyError{Reason: "the process is profiling its CPU already; try again when that has ended"}
	}
	defer pprof.StopCPUProfile()
	select {
	case <-time.After(time.Duration(seconds * float64(time.Second))):
	case <-d.stopping:
	case <-ctx.Done():
	}
	return ctx.Err()
}
