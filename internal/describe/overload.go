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
