package admin

import (
	"context"

	"github.com/kiloraft/kiloraft/access/limits"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// History returns rates and latencies over the last hour.
func (s *Service) History(ctx context.Context, q *pb.HistoryRequest) (*pb.HistoryResponse, error) {
	return s.cfg.History.History(ctx, q)
}

// HeatMap returns reads and writes by key and time. A map of a prefix would let a caller search for the hot keys.
func (s *Service) HeatMap(ctx context.Context, q *pb.HeatMapRequest) (*pb.HeatMapResponse, error) {
	if len(q.Prefix) > 0 {
		span := limits.Target{Prefix: string(q.Prefix)}.Span()
		if err := requireReadable(ctx, span, "the heat map of a prefix", "leave the prefix out"); err != nil {
			return nil, err
		}
	}
	return s.cfg.History.HeatMap(ctx, q)
}

// Callers returns who has called the nodes.
func (s *Service) Callers(ctx context.Context, q *pb.CallersRequest) (*pb.CallersResponse, error) {
	return s.cfg.History.Callers(ctx, q)
}
