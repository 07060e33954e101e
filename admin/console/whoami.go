package console

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/node/incident"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
)

// admissionTimeout is how long WhoAmI waits while the node's copy of the policy is stale. Other calls wait much longer.
const admissionTimeout = 1500 * time.Millisecond

// Node is what every caller may know of a node. /readyz and etcd's AuthStatus tell the same without an identity.
type Node struct {
	ID          shard.NodeID
	AuthEnabled bool
	CutOff      error // nil while the node reaches the meta shard
}

// identity is the response of WhoAmI.
type identity struct {
	Node        shard.NodeID `json:"node"`
	NotReady    string       `json:"not_ready"` // why the node's figures may be old
	AuthEnabled bool         `json:"auth_enabled"`
	// Undecided: the node cannot tell who calls, and NotReady says why. The fields below are empty.
	Undecided   bool       `json:"undecided"`
	Admitted    bool       `json:"admitted"`
	Refusal     string     `json:"refusal"` // why the caller is not admitted
	User        string     `json:"user"`    // "": an admin, a node, or authentication is off
	Root        bool       `json:"root"`
	Certificate string     `json:"certificate"` // its common name, also if it is refused
	Readable    []keyRange `json:"readable"`
	Monitor     bool       `json:"monitor"` // the caller may see the pages about the cluster
}

// keyRange is a span of keys as etcd's API takes it.
type keyRange struct {
	Key      []byte `json:"key"`
	RangeEnd []byte `json:"range_end"`
}

// whoAmI is the page's heartbeat. It never fails: the page asks before it knows whether it needs a login, and a browser reports every
// refused request as an error.
func (c *console) whoAmI(ctx context.Context, route string) (identity, error) {
	who := identity{Readable: []keyRange{}}
	if err := c.Started(); err != nil {
		who.Undecided, who.NotReady = true, err.Error()
		return who, nil
	}
	node := c.Node(ctx)
	who.Node, who.AuthEnabled = node.ID, node.AuthEnabled
	if cutOff, ok := errors.AsType[*incident.CutOffError](node.CutOff); ok {
		who.NotReady = cutOff.Explain()
	} else if node.CutOff != nil {
		who.NotReady = node.CutOff.Error()
	}
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	caller, err := c.Identify(ctx, route)
	owner, _ := caller.Certificate()
	switch outcome := status.Convert(api.Status(err)); outcome.Code() {
	case codes.OK:
		who.Certificate = owner.Name
		who.admit(caller)
	case codes.InvalidArgument, codes.Unauthenticated, codes.PermissionDenied:
		who.Certificate, who.Refusal = owner.Name, outcome.Message()
	default:
		who.Undecided, who.NotReady = true, cmp.Or(who.NotReady, "this node cannot authenticate users, because the meta shard is unreachable")
	}
	return who, nil
}

func (who *identity) admit(caller authn.Caller) {
	who.Admitted, who.User, who.Root = true, caller.User(), caller.Rights().IsRoot()
	who.Monitor = caller.Rights().HasPrivilege(auth.Monitor)
	for start, end := range caller.Rights().Readable() {
		if end == nil {
			end = []byte{0}
		}
		who.Readable = append(who.Readable, keyRange{start, end})
	}
}
