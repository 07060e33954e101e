package traffic

import (
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

func TestBucketsHoldTheirLatencies(t *testing.T) {
	for took := 10 * time.Microsecond; took < time.Minute; took += took / 37 {
		b := BucketOf(took)
		if start, end := BucketStart(b), BucketStart(b+1); took.Seconds() < start || took.Seconds() >= end || end > start*1.1251 {
			t.Fatalf("%v is in bucket %d, from %v to %v", took, b, start, end)
		}
	}
	if BucketOf(-time.Second) != 0 || BucketOf(1000*time.Hour) >= Buckets {
		t.Error("a latency has no bucket")
	}
}

func TestOnlyFaultsAreErrors(t *testing.T) {
	for err, want := range map[error]uint64{
		shard.ErrBusy: 1, shard.ErrUndetermined: 1, &shard.NotLeaderError{}: 1, &shard.DiskFullError{}: 1,
		&shard.NotLeaderError{Leader: shard.LeaderHint{Node: 2}}: 0, &shard.WrongShardError{}: 0, shard.ErrCompacted: 0,
		fmt.Errorf("a limit: %w", shard.ErrBusy): 0,
	} {
		var m Meter
		m.Refused(&shard.Command{Kind: shard.KindPut, Key: shard.UserKey([]byte("a"))}, err)
		m.Refused(&shard.Command{Kind: shard.KindPut, Key: shard.SystemSpan().Start}, err)
		if got := m.Writes.Counts().Errors; got != want {
			t.Errorf("%v: %d errors", err, got)
		}
	}
}

func TestBatchIsSampledAtItsWrites(t *testing.T) {
	var r Requests
	r.StartSampling(1)
	batch := &shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindPut, Key: []byte("\x02a")}, {Kind: shard.KindGet, Key: []byte("\x02m")}, {Kind: shard.KindDelete, Key: []byte("\x02z")}}}
	for range 100 {
		if r.Served(time.Millisecond) {
			r.Sample(batch, nil)
		}
	}
	seen := map[string]int{}
	for _, a := range r.TakeSample(nil) {
		seen[string(a.Start)+string(a.End)]++
	}
	if len(seen) != 2 || seen["\x02a"] < 40 || seen["\x02z"] < 40 {
		t.Error(seen)
	}
}
