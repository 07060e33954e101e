package history

import (
	"fmt"
	"slices"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/replica/traffic"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// expectHeat checks the first minutes of the map: 300 writes a second, of which 100 go to one key.
func (c *cluster) expectHeat(t *testing.T, minutes int) {
	t.Helper()
	r, err := c.HeatMap(t.Context(), &pb.HeatMapRequest{})
	hot := slices.IndexFunc(r.GetRows(), func(row *pb.HeatRow) bool { return string(row.HotKey) == "hot" })
	if err != nil || hot < 0 || r.Timeline.StartUnix > 1e9+20 {
		t.Fatalf("the hot key is in row %d of %v: %v", hot, r.GetTimeline(), err)
	}
	for step := range (minutes*60 - 20) / int(r.Timeline.StepSeconds) {
		var writes float32
		for _, row := range r.Rows {
			if row.WritesPerSecond != nil {
				writes += row.WritesPerSecond[step]
			}
		}
		ofKey, missing := r.Rows[hot].WritesPerSecond[step], r.Timeline.MissingNodes[step]
		if !near(writes, 300, 0.02) || !near(ofKey, 100, 0.1) || missing > 0 {
			t.Fatalf("step %d: %v writes, %v of the hot key, %d nodes missing", step, writes, ofKey, missing)
		}
	}
}

func TestTheHeatMapOutlastsTheNodeThatLedEverything(t *testing.T) {
	cputest.Long(t)
	c := newCluster(4)
	leader := c.nodes["3"].cfg.Meter
	load := func(m *traffic.Meter) {
		if m != leader {
			return
		}
		serve(&m.Writes, 200, time.Millisecond, "hot")
		for i := range 400 {
			serve(&m.Writes, 1, time.Millisecond, fmt.Sprintf("cold/%d/object", i))
		}
	}
	c.runCopying(t, 8*time.Minute, load)
	c.expectHeat(t, 8)
	c.kill(3)
	c.runCopying(t, 20*time.Second, load)
	c.expectHeat(t, 8)
	for _, id := range []int{3, 4, 2, 1} {
		c.start(id, true)
		c.runCopying(t, 20*time.Second, load)
		c.expectHeat(t, 8)
	}
	for _, step := range c.copies.byNode[3].cells {
		if size := len(step.Keys.Writes); size > copiedBytesMax {
			t.Fatalf("a cell has %d bytes of keys", size)
		}
	}
}

func TestSecondsAfterARestartDoNotOutweighTheCopiedMinutes(t *testing.T) {
	c := newCluster(2)
	only := func(key string) func(*traffic.Meter) {
		return func(m *traffic.Meter) {
			if m == c.nodes["2"].cfg.Meter {
				serve(&m.Writes, 200, time.Millisecond, key)
			}
		}
	}
	c.runCopying(t, 20*time.Minute, only("old"))
	c.kill(2)
	c.start(2, true)
	c.runCopying(t, 8*time.Second, only("new"))
	r, err := c.HeatMap(t.Context(), &pb.HeatMapRequest{})
	var hot string
	for _, row := range r.GetRows() {
		hot += string(row.HotKey)
	}
	if hot != "old" {
		t.Errorf("the hot keys are %q: %v", hot, err)
	}
}

const packedSample = "\x00\x02ab\x00\x00\x03" + "\x01\x01c\x01\x01d\x01"

func TestPackedKeysKeepTheirFormat(t *testing.T) {
	s := newKeySample([]access{{[]byte("ab"), nil, 3}, {[]byte("ac"), []byte("ad"), 1}}, 4, copiedBytesMax, 0.5)
	if string(s.packed) != packedSample || !s.isValid() {
		t.Errorf("%q", s.packed)
	}
}

func FuzzDecodeKeys(f *testing.F) {
	f.Add([]byte(packedSample), 1.0)
	f.Add([]byte(packedSample), 5e-324)
	f.Add([]byte(packedSample[:9]), 1.0)
	f.Add([]byte("\xff\x00\x00\x00\x01"), 1.0)
	f.Fuzz(func(t *testing.T, packed []byte, perDraw float64) {
		if reads, writes, ok := decodeKeys(&pb.StepKeys{Reads: packed, ReadsPerDraw: perDraw}); ok {
			requestsByRow(reads, [][]byte{nil}, shard.UserSpan())
			if merged := mergeKeySamples([]keySample{reads, writes}, copiedBytesMax, 0.5); len(merged.packed) > copiedBytesMax {
				t.Errorf("%d bytes", len(merged.packed))
			}
		}
	})
}
