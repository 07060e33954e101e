package audit

import (
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

func TestAboutLimits(t *testing.T) {
	for request, want := range map[any]about{
		&pb.SetLimitRequest{Prefix: []byte("a/"), Keys: new(uint64(0)), Rate: new(uint64(5)), DryRun: true}: {Prefix: "a/", SetTo: "keys=0 rate=5", DryRun: true},

		&pb.RemoveLimitRequest{User: "ann"}:                  {User: "ann"},
		&pb.ImportLimitsRequest{Limits: []*pb.Limit{{}, {}}}: {Limits: 2},
	} {
		if got := (&Event{Kind: Change, Request: request}).about(); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
