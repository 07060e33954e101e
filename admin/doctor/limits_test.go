package doctor

import (
	"fmt"
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

func TestLimitFindings(t *testing.T) {
	s := &clusterState{now: &pb.StatusResponse{}}
	for i := range limitFindingsMax + 3 {
		use := &pb.QuotaUse{Keys: 9}
		if i == 0 {
			use = &pb.QuotaUse{Keys: 10, Full: true}
		}
		s.now.Limits = append(s.now.Limits, &pb.LimitInfo{Limit: &pb.Limit{Prefix: fmt.Appendf(nil, "t%d/", i), Keys: 10}, Quota: use})
	}
	found := checkLimits(s)
	if len(found) != limitFindingsMax+1 || CountProblems(found) != 1 {
		t.Fatalf("%d findings, %d problems", len(found), CountProblems(found))
	}
	for i, want := range map[int]string{0: `prefix "t0/": full at 10 of 10 keys`, 1: `prefix "t1/": near its limit at 9 of 10 keys`, limitFindingsMax: "cluster: 3 more limits"} {
		if got := found[i].Summary(); !strings.HasPrefix(got, want) {
			t.Errorf("finding %d: %s", i, got)
		}
	}
}
