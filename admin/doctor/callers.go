package doctor

import (
	"context"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/api/describe"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
)

// namedCallersMax bounds the findings of a rule. When a cluster is slow, it is so for all its callers.
const namedCallersMax = 3

// callerLister is a Cluster that also knows who calls it.
type callerLister interface {
	Callers(context.Context, *pb.CallersRequest) (*pb.CallersResponse, error)
}

// readCallers returns no rows after an error: not every viewer may see them.
func readCallers(ctx context.Context, c Cluster) []*pb.CallerRow {
	lister, ok := c.(callerLister)
	if !ok {
		return nil
	}
	r, _ := lister.Callers(ctx, new(pb.CallersRequest))
	return r.GetCallers()
}

// eachCaller makes a rule of a check. The rows that have taken the most time come first.
func eachCaller(check func(*pb.CallerRow) *Finding) rule {
	return func(s *clusterState) (found []Finding) {
		for _, row := range s.callers {
			found = appendAbout(found, nodeName(row.GetNode()), check(row))
		}
		return found[:min(len(found), namedCallersMax)]
	}
}

// checkSlowCalls warns only of what neither an election nor one large request explains.
func checkSlowCalls(row *pb.CallerRow) *Finding {
	const lastingSeconds = 10
	severity := Warning
	switch {
	case row.GetSlowSeconds() == 0:
		return nil
	case row.GetSlowSeconds() < lastingSeconds || row.GetCalls() == 1:
		severity = Note
	}
	return &Finding{Severity: severity,
		What: fmt.Sprintf("slow requests from %s: %s for \"%s\" sent %s and received %s; the slowest took %.1f s",
			describe.Caller(row), words.Plural(row.GetCalls(), row.GetMethod()+" call"), row.GetPrefix(),
			words.Size(row.GetRequestBytes()), words.Size(row.GetResponseBytes()), row.GetMaxSeconds()),
		Todo: "run `kiloraft top --callers` to find the source of the load, " +
			"and check the node's log for where these calls spend their time"}
}

// checkUnreadWatches has a bound below the 30 s after which a node disconnects a client of JSON.
func checkUnreadWatches(row *pb.CallerRow) *Finding {
	const unread = 20 * time.Second
	if row.GetUnreadSeconds() < unread.Seconds() {
		return nil
	}
	return &Finding{Severity: Warning, SinceSeconds: uint64(row.GetUnreadSeconds()),
		What:  fmt.Sprintf("client %s is not reading its watch on \"%s\"", describe.Caller(row), row.GetPrefix()),
		Doing: "its events remain on disk until they are compacted",
		Todo:  "find out why the client is stuck, or restart it"}
}
