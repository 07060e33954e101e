package main

import (
	"io"
	"net"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// A load balancer accepts a connection, and closes it if the node that it has chosen is down.
func TestBalancerWithANodeThatIsDown(t *testing.T) {
	node := serveFake(t, &fakeCluster{listNodes: func() (*kiloraftpb.ListNodesResponse, error) { return &kiloraftpb.ListNodesResponse{}, nil }})
	balancer, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer balancer.Close()
	go func() {
		for down := true; ; down = false {
			front, err := balancer.Accept()
			if err != nil {
				return
			}
			if !down {
				if back, err := net.Dial("tcp", node); err == nil {
					go func() { _, _ = io.Copy(front, back) }()
					_, _ = io.Copy(back, front)
					_ = back.Close()
				}
			}
			_ = front.Close()
		}
	}()
	if r := (command{}).run(t, "node", "list", "--endpoints", balancer.Addr().String()); r.code != exitDone {
		t.Errorf("%+v", r)
	}
}
