package connection

import (
	"context"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// Whoever waits for a cluster that does not answer is told so.
func TestWaitingSaysWhyThereIsNoStatus(t *testing.T) {
	address := porttest.Reserve(t)
	c, err := Dial(Target{Endpoints: []string{address}, Creds: certs.Plaintext()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithCancel(context.Background())
	var reason error
	_, err = c.WaitForStatus(ctx, FullyReplicated, func(_ *kiloraftpb.StatusResponse, err error) { reason = err; cancel() })
	if err == nil || reason == nil || !strings.Contains(reason.Error(), "cannot connect to "+address) {
		t.Errorf("%v, after %v", err, reason)
	}
}

func TestFullyReplicated(t *testing.T) {
	type status = kiloraftpb.StatusResponse
	for says, change := range map[string]func(*status){
		"2 of 3 nodes are live": func(s *status) { s.NodesLive, s.NodeInfos[2] = 2, &kiloraftpb.NodeInfo{Id: 3} },
		"node 3 is dead (start it, or decommission it)": func(s *status) {
			s.NodesLive, s.NodeInfos[2] = 2, &kiloraftpb.NodeInfo{Id: 3, Dead: true}
		},
		"2 cannot allocate":     func(s *status) { s.ShardsWithoutRevisions = 2 },
		"node 3 is catching up": func(s *status) { s.NodeInfos[2].Gauges = map[string]float64{"catching_up": 1} },
	} {
		s := &status{Shards: 9, Nodes: 3, NodesLive: 3}
		for id := range uint64(3) {
			s.NodeInfos = append(s.NodeInfos, &kiloraftpb.NodeInfo{Id: id + 1, Live: true, Leaders: 3})
		}
		if !FullyReplicated(s) {
			t.Fatalf("%v", s)
		}
		change(s)
		if text := ReplicationText(s); FullyReplicated(s) || !strings.Contains(text, says) {
			t.Errorf("%s: %s", says, text)
		}
		if !ShardsReplicated(s) || !LeadersBalanced(s) {
			t.Errorf("%s: a benchmark waits", says)
		}
	}
}
