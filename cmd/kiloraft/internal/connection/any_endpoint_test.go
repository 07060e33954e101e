package connection

import (
	"context"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// dialWithShortShares adds dead endpoints, so that the share of an endpoint is minAttemptTimeout of a long timeout.
func dialWithShortShares(t *testing.T, addresses ...string) *Conn {
	const seconds = 60
	for dead := porttest.Reserve(t); len(addresses) < seconds; {
		addresses = append(addresses, dead)
	}
	c, err := Dial(Target{Endpoints: addresses, Creds: certs.Plaintext(), Timeout: seconds * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestANodeThatWorksHasTheWholeTimeout(t *testing.T) {
	t.Parallel()
	nodes := startFakeNodes(t, 1)
	formCluster("a", nodes...)
	nodes[0].probes.Store(int32(minAttemptTimeout/probePause) + 1)
	if s, err := dialWithShortShares(t, nodes[0].address).Status(t.Context()); err != nil || s.Shards < 30 {
		t.Errorf("the node had %d of 60 seconds: %v", s.GetShards(), err)
	}
}

func TestANodeThatHangsOrIsCutOffHasItsShare(t *testing.T) {
	t.Parallel()
	hung, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer hung.Close()
	nodes := startFakeNodes(t, 2)
	formCluster("a", nodes...)
	nodes[0].cutOff.Store(true)
	expectAnswer(t, dialWithShortShares(t, hung.Addr().String(), nodes[0].address, nodes[1].address), nodes[1])
}

func TestAnAbandonedNodeGetsTheTimeThatOthersLeave(t *testing.T) {
	t.Parallel()
	nodes := startFakeNodes(t, 1)
	formCluster("a", nodes...)
	nodes[0].cutOff.Store(true)
	c, calls := dialWithShortShares(t, nodes[0].address), 0
	_, err := CallAnyEndpoint(t.Context(), c, func(ctx context.Context, conn *grpc.ClientConn) (*struct{}, error) {
		if conn != c.endpoints[0].conn {
			return nil, errSilent
		}
		if calls++; calls == 1 {
			<-ctx.Done()
		}
		return nil, ctx.Err()
	})
	if err != nil || calls != 2 {
		t.Errorf("%d calls: %v", calls, err)
	}
}
