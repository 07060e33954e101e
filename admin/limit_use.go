package admin

import (
	"context"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/describe/limitstatus"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node"
)

const (
	// quotaCountWait is how long a list of limits waits for counts. A person who has just written ten keys then sees ten.
	quotaCountWait = 2 * time.Second
	// limitProblemsMax is the number of limits that the status puts into words.
	limitProblemsMax = 5
)

// limitsWithUse returns the limits of a set with what the view says of their use. The view's query must have Placement.
func (v *clusterView) limitsWithUse(set *limits.Set) (infos []*pb.LimitInfo) {
	quotas, rates := v.quotaUses(), rateUses(v, set)
	for _, l := range set.All() {
		infos = append(infos, &pb.LimitInfo{Limit: api.FromLimit(l), Quota: quotas[quotaOf(l)], Rate: rates[l.Target]})
	}
	return infos
}

// quotaOf returns a limit without its rate. A use is for one quota: under another one the prefix may not be full.
func quotaOf(l limits.Limit) limits.Limit {
	l.Rate = 0
	return l
}

// quotaUses returns what the meta shard's leader knows.
func (v *clusterView) quotaUses() map[limits.Limit]*pb.QuotaUse {
	uses := map[limits.Limit]*pb.QuotaUse{}
	for _, info := range v.metaLeaderReport().GetQuotas() {
		uses[quotaOf(api.ToLimit(info.GetLimit()))] = info.GetQuota()
	}
	return uses
}

// metaLeaderReport returns nil if no node runs placement.
func (v *clusterView) metaLeaderReport() *pb.NodeReportResponse {
	p := v.placement()
	for _, r := range v.reports {
		if p != nil && r.Placement == p {
			return r
		}
	}
	return nil
}

// viewOfUses returns a view for limitsWithUse. It waits a little for a quota that was never counted, and for exact counts unless the
// cluster is being written.
func (s *Service) viewOfUses(ctx context.Context, set *limits.Set) (*clusterView, error) {
	look := func() (*clusterView, error) { return s.view(ctx, node.ReportQuery{Placement: true}) }
	revisions := -1.0 // of the first view
	return settledView(ctx, quotaCountWait, look, func(v *clusterView) bool {
		now := v.metaLeaderReport().GetNode().GetCounters()["oracle_revisions_total"]
		if revisions < 0 {
			revisions = now
		}
		uses := v.quotaUses()
		return slices.ContainsFunc(set.Prefixes(), func(l limits.Limit) bool {
			use := uses[quotaOf(l)]
			return l.HasQuota() && (use == nil || !use.Exact && now == revisions)
		})
	})
}

// addLimits adds the limits that are near or reached, by this node's copy of them.
func (s *Service) addLimits(v *clusterView, r *pb.StatusResponse) {
	r.Limits = limitstatus.Pressing(v.limitsWithUse(s.cfg.Node.Limits().Current()))
	for i, info := range r.Limits {
		if i == limitProblemsMax {
			r.Problems = append(r.Problems, limitstatus.More(len(r.Limits)-i))
			return
		}
		r.Problems = append(r.Problems, limitstatus.Describe(info).String())
	}
}
