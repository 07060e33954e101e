package authn

import (
	"context"
	"net"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// PortKind says where the certificates of a port's callers come from.
type PortKind uint8

const (
	// EtcdPort is a port for etcd's clients. Its certificates are of a foreign authority, so the roles in them do not count.
	EtcdPort PortKind = iota
	// ClusterPort is a port with certificates of the cluster's own authority.
	ClusterPort
	// InsecurePort is the cluster port in plaintext, on loopback. Every caller has every role.
	InsecurePort
)

// Port says how a port treats its callers. The zero value takes nothing but tokens and certificates.
type Port struct {
	Kind PortKind
	// CommonNameIsUser lets a verified certificate name a user. On a ClusterPort without Members it always does.
	CommonNameIsUser bool
	// AllowAnonymous lets callers without a certificate use an EtcdPort while authentication is off.
	AllowAnonymous bool
	// Members is nil except on the ClusterPort of `kiloraft etcd`, where a member's certificate is both a node's and an
	// admin's. As on an InsecurePort, nodes say so in their streams.
	Members *Members
}

func (p *Port) namesUsers() bool {
	return p.CommonNameIsUser || (p.Kind == ClusterPort && p.Members == nil)
}

// Connection is the local address of a connection to a node. The node's listeners provide it. gRPC shows handlers nothing else of a
// connection, except through a stats handler, which costs every call several allocations.
type Connection interface {
	net.Addr
	// Closed returns a context that ends with the connection, always the same.
	Closed() context.Context
	// Port returns the port that has accepted the connection.
	Port() *Port
	// Admitted reports whether Admit was called. Until then the connection is a stranger's. It is called for every call.
	Admitted() bool
	// Admit is called when a caller on the connection was identified or has logged in, perhaps more than once.
	Admit()
}

// StrangerCharger may be implemented by a Connection.
type StrangerCharger interface {
	// ChargeStranger counts bytes against the memory of all strangers, which may close the oldest of them. Negative
	// bytes are a refund. It does nothing once the connection is admitted.
	ChargeStranger(bytes int)
}

// A stranger's call is charged several times its memory. It also counts in the budget of calls, which is half of that
// of strangers, and which they must not fill.
const (
	strangerCallBytes        = 48 << 10
	strangerLastingCallBytes = 256 << 10
)

// The bounds of a stranger's connection. Such a connection reaches only the methods that need no identity, and a
// stream that refuses its watches.
const (
	StrangerRequestBytesMax = 4 << 10
	strangerCallsMax        = 4
)

// errStrangerCalls is Unavailable because etcd's client logs in once for each stream, and repeats a login after this code.
var errStrangerCalls = status.Errorf(codes.Unavailable, "kiloraft: a connection has at most %d calls at a time until it has logged in", strangerCallsMax)

// strangerCalls counts the open calls of connections that are not admitted.
type strangerCalls struct {
	mu   sync.Mutex
	open map[context.Context]int // by Connection.Closed
}

// IsStranger reports whether the caller's connection is not admitted.
func (c Caller) IsStranger() bool { return c.connection != nil && !c.connection.Admitted() }

// BeginStrangerCall counts a call of a stranger until end is called. It fails if the connection has too many. A lasting
// call never gets the last place, which a login needs.
func (c Caller) BeginStrangerCall(lasting bool) (end func(), err error) {
	uncount, err := c.authenticator.strangers.begin(c.connection.Closed(), lasting)
	charger, ok := c.connection.(StrangerCharger)
	if err != nil || !ok {
		return uncount, err
	}
	bytes := strangerCallBytes
	if lasting {
		bytes = strangerLastingCallBytes
	}
	charger.ChargeStranger(bytes)
	return func() {
		charger.ChargeStranger(-bytes)
		uncount()
	}, nil
}

func (calls *strangerCalls) begin(key context.Context, lasting bool) (end func(), err error) {
	calls.mu.Lock()
	defer calls.mu.Unlock()
	if open := calls.open[key]; open >= strangerCallsMax || (lasting && open == strangerCallsMax-1) {
		return nil, errStrangerCalls
	}
	calls.open[key]++
	return func() {
		calls.mu.Lock()
		defer calls.mu.Unlock()
		if calls.open[key]--; calls.open[key] == 0 {
			delete(calls.open, key)
		}
	}, nil
}

// admitConnection ends the bounds of a stranger.
func (c Caller) admitConnection() {
	if c.IsStranger() {
		c.connection.Admit()
	}
}
