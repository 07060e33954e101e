package server

import (
	"cmp"
	"context"
	"time"
)

const (
	startCheckInterval = 50 * time.Millisecond
	// startReportInterval is longer than a usual start, of which only the end is reported.
	startReportInterval = 10 * time.Second
)

// reportStart calls Config.StartProgress until the start is complete, or ctx ends.
func (s *server) reportStart(ctx context.Context) {
	checks, reports := time.Tick(startCheckInterval), time.Tick(startReportInterval)
	for ctx.Err() == nil {
		var pending error
		if s.cfg.Member != nil { // like etcd, a member waits for its cluster
			pending = s.health.started()
		}
		pending = cmp.Or(pending, s.health.caughtUp(ctx))
		if pending == nil || s.waitsForInit() {
			s.cfg.StartProgress(nil)
			return
		}
		select {
		case <-ctx.Done(): // the loop ends
		case <-checks: // it checks again
		case <-reports:
			s.cfg.StartProgress(pending)
		}
	}
}

// waitsForInit reports whether the node has an empty store, and no way of its own to a cluster.
func (s *server) waitsForInit() bool {
	findsCluster := len(s.cfg.Join) > 0 || s.cfg.InitAlone || s.cfg.InitialShards > 0 || s.cfg.Member != nil
	return !findsCluster && s.health.waitsSince.Load() != nil
}
