package server

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/test/kit/dnstest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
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
		p.CallMember("member:1", join.MemberCall{}, time.Minute, func() { close(done) })
		<-done
	}
	if n := dials.Load(); n < calls {
		t.Errorf("%d calls tried to connect %d times", calls, n)
	}
}

// NameServer answers the lookups of all tests.
var NameServer = dnstest.Install()

type callRecorder struct {
	pb.UnimplementedClusterServer
	requests chan *pb.InfoRequest
}

func (r callRecorder) Info(_ context.Context, q *pb.InfoRequest) (*pb.InfoResponse, error) {
	r.requests <- q
	return &pb.InfoResponse{}, nil
}

func TestWhatACallOfAMemberReaches(t *testing.T) {
	const host = "called" + dnstest.Domain
	l, rpc, callee := porttest.Listen(t), grpc.NewServer(), callRecorder{requests: make(chan *pb.InfoRequest, 2)}
	pb.RegisterClusterServer(rpc, callee)
	go func() { _ = rpc.Serve(l) }()
	defer rpc.Stop()
	p := newPeerClient(insecure.NewCredentials())
	defer p.close()
	address := strings.Replace(l.Addr().String(), "127.0.0.1", host, 1)
	call := func() {
		done := make(chan struct{})
		p.CallMember(address, join.MemberCall{Address: "caller:1"}, time.Minute, func() { close(done) })
		<-done
	}
	call()
	if q := <-callee.requests; q.CheckedMemberCall.GetAddress() != "caller:1" {
		t.Errorf("the request is %v", q)
	}

	NameServer.Delete(t, host)
	call()
	_, err := await.Result(t.Context(), func(done func(join.Introduction, error)) {
		peersOfEmptyStore{p}.Introduce(address, time.Minute, done)
	})
	if len(callee.requests) > 0 {
		t.Errorf("%d requests have reached the last address of a deleted name: %v", len(callee.requests), err)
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
