package admin

import (
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

func TestDiskProblems(t *testing.T) {
	node := func(pressure float64) *pb.NodeInfo {
		return &pb.NodeInfo{Id: 3, Live: true, CapacityBytes: 100, AvailableBytes: 4, Gauges: map[string]float64{"disk_pressure": pressure}}
	}
	for _, c := range []struct {
		pressure float64
		full     bool
		want     string // "": no problem
	}{{0, false, ""}, {30, false, "old versions are kept for a shorter time"}, {100, true, "refuse values"}} {
		problems, full := diskProblems([]*pb.NodeInfo{node(0), node(c.pressure)})
		if full != c.full || len(problems) > 0 != (c.want != "") || !strings.Contains(strings.Join(problems, ""), c.want) {
			t.Errorf("pressure %v: %v, %q", c.pressure, full, problems)
		}
	}
}
