package doctor

import (
	"github.com/kiloraft/kiloraft/api/describe"
)

// checkOverload finds nodes that have more requests than they can serve.
func checkOverload(s *clusterState) *Finding {
	text, lasted := describe.Overload(s.now.GetNodeInfos())
	if text == "" {
		return nil
	}
	if caller := describe.BusiestCaller(s.callers); caller != "" {
		text += "; the busiest caller is " + caller
	}
	return &Finding{Severity: Warning, SinceSeconds: uint64(lasted.Seconds()), What: text,
		Doing: "light clients are served first, and leases and watches continue",
		Todo:  "run `kiloraft top --callers`, then slow the client down, set a rate with `kiloraft limit set …`, or add nodes"}
}
