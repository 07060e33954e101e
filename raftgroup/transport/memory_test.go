package transport_test

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/hosttest"
	"github.com/kiloraft/kiloraft/raftgroup/transport/transporttest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestSuiteInMemory(t *testing.T) {
	transport.RunSuite(t, func(t *testing.T) transport.Fixture {
		e := prod.New()
		t.Cleanup(e.Close)
		network := transporttest.NewNetwork(e, transporttest.NetworkConfig{SnapshotRetryDelay: 5 * time.Millisecond})
		nodes := map[shard.NodeID]*transporttest.Memory{}
		return transport.Fixture{
			Start: func(node shard.NodeID, incarnation uint64, r *hosttest.Recorder) raftgroup.Transport {
				m, err := network.Join(node, incarnation)
				if err != nil {
					t.Fatal(err)
				}
				m.Start(r)
				nodes[node] = m
				return m
			},
			Stop:  func(node shard.NodeID) { nodes[node].Close() },
			Stats: func(node shard.NodeID) transport.Stats { return nodes[node].Stats() },
		}
	})
}
