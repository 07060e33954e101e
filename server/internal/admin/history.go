package admin

import (
	"context"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// History returns rates and latencies over the last hour.
func (s *Service) History(ctx context.Context, q *pb.HistoryRequest) (*pb.HistoryResponse, error) {
	return s.cfg.History.History(ctx, q)
}

// HeatMap returns reads and writes by key and time.
func (s *Service) HeatMap(ctx context.Context, q *pb.HeatMapRequest) (*pb.HeatMapResponse, error) {
	return s.cfg.History.HeatMap(ctx, q)
}

// Callers returns who has called the nodes.
func (s *Service) Callers(ctx context.Context, q *pb.CallersRequest) (*pb.CallersResponse, error) {
	return s.cfg.History.Callers(ctx, q)
}
