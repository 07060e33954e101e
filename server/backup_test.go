package server

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func (x *restoreTarget) gauge(name string) float64 { return x.status().NodeInfos[0].Gauges[name] }

// A backup that is away finds all its events, although the retention has passed and a client has compacted, as Kubernetes does.
func TestBackupHoldsHistoryAndRaisesTheAlarm(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	x := newRestoreTarget(t, 1)
	x.splitAt("m")
	if s := x.status(); !s.Healthy || s.Backup == nil || s.Backup.Backup != nil {
		t.Errorf("without a backup: %v", s)
	}
	putBoth := func(value int) client.Revision {
		succeed(x.client.Put(x.ctx, []byte("a"), fmt.Append(nil, value)))
		succeed(x.client.Put(x.ctx, []byte("z"), fmt.Append(nil, value)))
		return succeed(x.client.Revision(x.ctx))
	}
	putBoth(0)
	position, savedAt := putBoth(1), time.Now().Add(-2*time.Minute).Truncate(time.Second)
	report := &pb.Backup{Owner: "host:1", Position: uint64(position), RestorableRevision: uint64(position), RestorableUnixNanos: savedAt.UnixNano(), Trouble: "the disk is full"}
	succeed(x.admin.UpdateBackup(x.ctx, &pb.UpdateBackupRequest{Backup: report}))
	succeed(x.admin.SetSetting(x.ctx, &pb.SetSettingRequest{Name: catalog.KVRetention, Value: "1s"}))
	scanned := putBoth(2)
	putBoth(3)
	succeed(0, x.client.Compact(x.ctx, putBoth(4)))
	threshold := func() client.Revision {
		return client.Revision(succeed(pb.NewClusterClient(x.conn).InspectKey(x.ctx, &pb.InspectKeyRequest{Key: []byte("z")})).GcThreshold)
	}
	waittest.Until(x.t, "garbage is collected up to the position", func() bool { return threshold() >= position })

	w := succeed(x.client.Watch(x.ctx, client.WatchOptions{From: position + 1}))
	defer w.Close()
	for events := 0; events < 6; {
		events += len(succeed(w.Next()).Events)
	}
	rows := 0
	for kv, err := range x.client.Scan(x.ctx, client.ScanOptions{Revision: scanned}) {
		if rows++; err != nil || string(kv.Value) != "2" {
			t.Fatalf("%+v, %v", kv, err)
		}
	}
	if rows != 2 || threshold() != position {
		t.Errorf("%d rows, threshold %d, position %d", rows, threshold(), position)
	}

	if s := x.status(); s.Healthy || !strings.Contains(strings.Join(s.Problems, ""), "the disk is full") {
		t.Errorf("with an old backup: %v", s)
	}
	if ready := succeed(healthpb.NewHealthClient(x.conn).Check(x.ctx, &healthpb.HealthCheckRequest{})); ready.Status != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("the probe says %v", ready)
	}
	if at := x.gauge("backup_restorable_timestamp_seconds"); at != float64(savedAt.Unix()) || x.gauge("backup_configured") != 1 {
		t.Errorf("the metric says %v, want %d", at, savedAt.Unix())
	}

	succeed(x.admin.StopBackup(x.ctx, &pb.StopBackupRequest{}))
	waittest.Until(x.t, "the hold ends", func() bool { return threshold() > scanned })
	if _, err := x.client.Get(x.ctx, []byte("z"), client.AtRevision(scanned)); !errors.Is(err, client.ErrCompacted) || !x.status().Healthy || x.gauge("backup_configured") != 0 {
		t.Errorf("after the stop: %v, %v", err, x.status())
	}
}
