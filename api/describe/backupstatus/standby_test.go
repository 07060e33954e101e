package backupstatus

import (
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

func TestStandbySummary(t *testing.T) {
	for want, status := range map[string]*pb.StandbyStatus{
		"copying, source e:1":               {State: "copying", Source: "e:1"},
		"following, position 7, lag 212ms":  {State: "following", Position: 7, LagSeconds: new(0.2121)},
		"following, position 7, lag 1m 30s": {State: "following", Position: 7, LagSeconds: new(90.0)},
		"serving":                           {State: "serving", Position: 7},
	} {
		if got := StandbySummary(status); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
