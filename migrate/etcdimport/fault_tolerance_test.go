package etcdimport

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
)

func TestToleranceWarning(t *testing.T) {
	target := func(replicas, mayFail uint64) *kiloraftpb.StatusResponse {
		return &kiloraftpb.StatusResponse{Replicas: replicas, MayFail: &kiloraftpb.FaultTolerance{Nodes: mayFail}}
	}
	for _, c := range []struct {
		voters uint64
		target *kiloraftpb.StatusResponse
		says   string // "": no warning
	}{
		{3, target(3, 1), ""},
		{4, target(3, 1), ""},
		{5, target(5, 2), ""},
		{5, &kiloraftpb.StatusResponse{}, ""},
		{5, nil, ""},
		{3, target(3, 0), "the loss of 1 member, but this cluster survives the loss of 0; run at least 3 nodes;"},
		{5, target(3, 1), "run at least 5 nodes, and `kiloraft settings set placement.replicas 5`"},
		{9, target(5, 2), "placement.replicas 7`"},
	} {
		if got := toleranceWarning(c.voters, c.target); (got == "") != (c.says == "") || !strings.Contains(got, c.says) {
			t.Errorf("%d voters and %v: %q, want %q", c.voters, c.target, got, c.says)
		}
	}
}
