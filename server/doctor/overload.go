package doctor

import (
	"fmt"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/describe"
	"github.com/kiloraft/kiloraft/internal/words"
)

// checkOverload finds nodes that have more requests than they can serve.
func checkOverload(s *clusterState) *Finding {
	text, lasted := describe.Overload(s.now.GetNodeInfos())
	if text == "" {
		return nil
	}
	if row := busiestCaller(s.callers); row != nil {
		text += fmt.Sprintf("; the busiest caller is %s, with %s", callerName(row),
			words.Plural(row.GetCalls(), row.GetMethod()+" call"))
	}
	return &Finding{Severity: Warning, SinceSeconds: uint64(lasted.Seconds()), What: text,
		Doing: "light clients are served first, and leases and watches continue",
		Todo:  "run `kiloraft top --callers`, then slow the client down, set a rate with `kiloraft limit set`, or add nodes"}
}

// busiestCaller returns the caller and method whose calls have taken the most time, or nil. It sums over nodes and
// prefixes, because a flood may enter through any node, and a rejected call has no prefix.
func busiestCaller(rows []*pb.CallerRow) (busiest *pb.CallerRow) {
	sums := map[[2]string]*pb.CallerRow{}
	for _, row := range rows {
		key := [2]string{callerName(row), row.GetMethod()}
		sum := sums[key]
		if sum == nil {
			sum = &pb.CallerRow{Host: row.Host, User: row.User, Certificate: row.Certificate, Method: row.Method}
			sums[key] = sum
		}
		sum.Calls += row.GetCalls()
		sum.Seconds += row.GetSeconds()
		if sum.Seconds > busiest.GetSeconds() {
			busiest = sum
		}
	}
	return busiest
}
