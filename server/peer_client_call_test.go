package server

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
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
