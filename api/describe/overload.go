package describe

import (
	"fmt"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
)

// Overload describes the overloaded nodes, and returns how long the first one has been so. The text is empty if there
// are none.
func Overload(nodes []*pb.NodeInfo) (text string, lasted time.Duration) {
	var overloaded []uint64
	for _, n := range nodes {
		if seconds := n.GetGauges()["overload_seconds"]; n.GetLive() && seconds > 0 {
			overloaded, lasted = append(overloaded, n.GetId()), max(lasted, time.Duration(seconds)*time.Second)
		}
	}
	if len(overloaded) == 0 {
		return "", 0
	}
	return fmt.Sprintf("overloaded: requests on %s are being delayed or rejected", words.IDs("node", overloaded)), lasted
}

// BusiestCaller describes the caller and method whose calls have taken the most time, or returns "". It sums over nodes
// and prefixes, because a flood may enter through any node, and a rejected call has no prefix.
func BusiestCaller(rows []*pb.CallerRow) string {
	var busiest *pb.CallerRow
	sums := map[[2]string]*pb.CallerRow{}
	for _, row := range rows {
		key := [2]string{Caller(row), row.GetMethod()}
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
	if busiest == nil {
		return ""
	}
	return Caller(busiest) + ", with " + words.Plural(busiest.GetCalls(), busiest.GetMethod()+" call")
}

// Caller returns the address of a caller, with its user or certificate.
func Caller(row *pb.CallerRow) string {
	switch {
	case row.GetUser() != "":
		return fmt.Sprintf("%s (user \"%s\")", row.GetHost(), row.GetUser())
	case row.GetCertificate() != "":
		return fmt.Sprintf("%s (certificate \"%s\")", row.GetHost(), row.GetCertificate())
	}
	return row.GetHost()
}
