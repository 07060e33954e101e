package server

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/server/node"
)

func TestEachCallOfAMemberConnects(t *testing.T) {
	var dials atomic.Int64
	p := newPeerClient(insecure.NewCredentials(), grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
		dials.Add(1)
		return nil, errors.New("refused")
	}))
	defer p.close()
	const calls = 20
	for range calls {
		done := make(chan struct{})
		p.CallMember("member:1", node.MemberCall{}, time.Minute, func() { close(done) })
		<-done
	}
	if n := dials.Load(); n < calls {
		t.Errorf("%d calls tried to connect %d times", calls, n)
	}
}

func TestConnectionsToFormerAddressesAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeerClient(insecure.NewCredentials())
		defer p.close()
		former, current := succeed(p.conn("127.0.0.1:1")), succeed(p.conn("127.0.0.1:2")) // only a call would dial
		time.Sleep(peerConnUnusedMax)
		succeed(p.conn("127.0.0.1:2"))
		time.Sleep(time.Minute)
		succeed(p.conn("127.0.0.1:3"))
		synctest.Wait()
		if former.GetState() != connectivity.Shutdown || current.GetState() == connectivity.Shutdown {
			t.Errorf("the unused connection is %v, and the used one %v", former.GetState(), current.GetState())
		}
		if succeed(p.conn("127.0.0.1:1")).GetState() == connectivity.Shutdown {
			t.Error("an address that is used again has a closed connection")
		}
	})
}
