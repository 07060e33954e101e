package node

import (
	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/access/refusals"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// Refusals returns the log in which the node's services note what they refuse their clients.
func (n *Node) Refusals() *refusals.Log { return n.refusals }

// Overload returns the monitor that the node's store, router and services share.
func (n *Node) Overload() *overload.Monitor { return &n.overload }

func describeRefusals(log *refusals.Log) (described []*pb.RecurringRefusal) {
	for _, s := range log.Recurring() {
		described = append(described,
			&pb.RecurringRefusal{Kind: uint32(s.Kind), Count: s.Count, Seconds: uint64(s.Duration.Seconds()), Method: s.Method})
	}
	return described
}
