package console

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/admin/doctor"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// sampledCluster counts the samples that are taken of it.
type sampledCluster struct {
	pb.UnimplementedClusterServer
	shards   uint64
	samples  atomic.Int32
	stopping chan struct{}
}

func (c *sampledCluster) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	c.samples.Add(1)
	return &pb.StatusResponse{Nodes: 1, NodesLive: 1, Shards: c.shards}, nil
}

func newTestDoctor(shards uint64) (*examiner, *sampledCluster) {
	c := &sampledCluster{shards: shards, stopping: make(chan struct{})}
	return NewDoctor(DoctorConfig{Cluster: func() pb.ClusterServer { return c }, Stopping: c.stopping}).full, c
}

func TestViewersShareAnExamination(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, cluster := newTestDoctor(10_000)
		expect := func(samples int32, age uint64) {
			if r, err := d.report(t.Context()); err != nil || len(r.Findings) == 0 || r.AgeSeconds != age || cluster.samples.Load() != samples {
				t.Errorf("%+v, %v after %d samples; want %d samples and the age %d", r, err, cluster.samples.Load(), samples, age)
			}
		}
		var viewers sync.WaitGroup
		for range 50 {
			viewers.Go(func() { expect(2, 0) })
		}
		viewers.Wait()
		time.Sleep(14 * time.Second)
		expect(2, 14)
		time.Sleep(time.Second)
		expect(4, 0)
		if time.Sleep(time.Hour); cluster.samples.Load() != 4 {
			t.Error("the cluster is examined although nobody asks")
		}
	})
}

func TestAnExaminationOutlastsItsViewersButNotItsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, cluster := newTestDoctor(1)
		impatient, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		go d.report(impatient)
		synctest.Wait()
		if _, err := d.report(impatient); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("a viewer who stops waiting: %v", err)
		}
		if _, err := d.report(t.Context()); err != nil || cluster.samples.Load() != 2 {
			t.Errorf("the next viewer: %v after %d samples", err, cluster.samples.Load())
		}
		time.Sleep(time.Minute)
		time.AfterFunc(time.Second, func() { close(cluster.stopping) })
		if _, err := d.report(t.Context()); !errors.Is(err, context.Canceled) {
			t.Errorf("while the node stops: %v", err)
		}
	})
}

func TestAReportCountsWhatItOmits(t *testing.T) {
	found := make([]doctor.Finding, findingsMax+7)
	for i := range found {
		found[i].Severity = doctor.Warning
	}
	if r := newReport(found); len(r.Findings) != findingsMax || r.Omitted != 7 || r.Problems != findingsMax+7 || r.Healthy {
		t.Errorf("%d findings, %d omitted, %d problems, healthy: %v", len(r.Findings), r.Omitted, r.Problems, r.Healthy)
	}
}
