package history

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/rpc/calls"
	"github.com/kiloraft/kiloraft/shard"
)

// Callers answers Diagnosis.Callers.
func (s *Service) Callers(ctx context.Context, q *pb.CallersRequest) (*pb.CallersResponse, error) {
	if most := calls.Kept.Seconds(); float64(q.Seconds) > most {
		reason := fmt.Sprintf("is %d; ask for at most %.0f, or 0 for the present", q.Seconds, most)
		return nil, &shard.InvalidError{Field: "seconds", Reason: reason}
	}
	v, all := s.newSurvey(), new(pb.CallersResponse)
	v.askEach(ctx, func(*surveyed) *pb.NodeHistoryRequest { return &pb.NodeHistoryRequest{Callers: q} })
	for _, n := range v.nodes {
		own := n.answer.GetCallers()
		if own == nil { // it is silent, or its release ignores the question
			all.MissingNodes = append(all.MissingNodes, uint64(n.id))
			continue
		}
		for _, row := range own.Callers {
			row.Node = uint64(n.id)
		}
		all.WindowSeconds = max(all.WindowSeconds, own.WindowSeconds)
		all.Callers = append(all.Callers, own.Callers...)
	}
	return busiest(all, q.Limit), ctx.Err()
}

func (r *Recorder) callers(q *pb.CallersRequest) *pb.CallersResponse {
	if q == nil {
		return nil
	}
	return busiest(r.cfg.Calls.Callers(time.Duration(q.Seconds)*time.Second), q.Limit)
}

// busiest sorts the rows of r, and cuts them to a limit unless that is 0.
func busiest(r *pb.CallersResponse, limit uint32) *pb.CallersResponse {
	slices.SortFunc(r.Callers, func(a, b *pb.CallerRow) int {
		return cmp.Or(cmp.Compare(b.Seconds, a.Seconds), cmp.Compare(b.Watches, a.Watches),
			cmp.Compare(b.ResponseBytes, a.ResponseBytes), cmp.Compare(a.Node, b.Node),
			cmp.Compare(a.Host, b.Host), cmp.Compare(a.Prefix, b.Prefix))
	})
	if limit > 0 {
		r.Callers = r.Callers[:min(uint32(len(r.Callers)), limit)]
	}
	return r
}
