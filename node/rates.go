package node

import (
	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// newRates returns buckets that follow the node's copy of the limits.
func newRates(n *Node) *ratelimit.Limiter {
	rates := ratelimit.New(n.cfg.Env.Now, n.log)
	n.limits.Subscribe(rates.Set)
	return rates
}

// Rates returns the buckets that all ways into the node share.
func (n *Node) Rates() *ratelimit.Limiter { return n.rates }

// describeRates returns the rates that were used on this node of late.
func (n *Node) describeRates() (used []*pb.LimitInfo) {
	for _, u := range n.rates.Uses() {
		if u.ChargedPerSecond > 0 || u.RefusedPerSecond > 0 {
			used = append(used, &pb.LimitInfo{
				Limit: api.FromLimit(limits.Limit{Target: u.Target, Rate: u.Rate}),
				Rate:  &pb.RateUse{AdmittedPerSecond: u.ChargedPerSecond, RefusedPerSecond: u.RefusedPerSecond},
			})
		}
	}
	return used
}
