package admin

import (
	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// rateUses returns the use of every limit with a rate, summed over the nodes that have answered. The view's query must have Placement.
func rateUses(v *clusterView, set *limits.Set) map[limits.Target]*pb.RateUse {
	uses := map[limits.Target]*pb.RateUse{}
	for _, l := range set.All() {
		if l.Rate != 0 {
			uses[l.Target] = &pb.RateUse{}
		}
	}
	for _, report := range v.reports {
		for _, info := range report.Rates {
			sum, used := uses[api.ToLimit(info.GetLimit()).Target], info.GetRate()
			if sum == nil {
				continue
			}
			sum.AdmittedPerSecond += used.GetAdmittedPerSecond()
			sum.RefusedPerSecond += used.GetRefusedPerSecond()
			sum.BusiestNodePerSecond = max(sum.BusiestNodePerSecond, used.GetAdmittedPerSecond())
		}
	}
	return uses
}
