package node

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/loglevel"
	"github.com/kiloraft/kiloraft/network/links"
	"github.com/kiloraft/kiloraft/node/internal/storetest"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/raftgroup/transport"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// slowStart lets much time pass within New, and runs no step.
type slowStart struct {
	env.Env
	now time.Duration
}

func (s *slowStart) Now() time.Duration { return s.now }

func (s *slowStart) NewPool(name string, _ int) env.Queue {
	s.now += cutOffAfter
	return s.NewQueue(name)
}

type silentTransport struct{ Transport }

func (silentTransport) Start(raftgroup.Receiver) {}

func (silentTransport) SendUrgent(shard.NodeID, int, func([]byte) []byte) bool { return false }

func TestSlowStartDoesNotPassForCaughtUp(t *testing.T) {
	engine, _ := storetest.Open(t)
	addresses, err := OpenAddressBook(engine)
	if err == nil {
		_, err = addresses.Learn(map[shard.NodeID]storage.NodeAddress{2: {Address: "n2:1", Incarnation: 1}})
	}
	if err != nil {
		t.Fatal(err)
	}
	witness, err := transport.NewWitness(engine, routertest.NewEnv(1))
	if err != nil {
		t.Fatal(err)
	}
	steps := routertest.NewEnv(1)
	clock := &slowStart{Env: steps}
	n, err := New(Config{Identity: storage.Identity{Node: 1, Incarnation: 1}, Advertise: "n1:1", Env: clock,
		Engine: engine, Addresses: addresses, Transport: silentTransport{}, Logger: slog.New(slog.DiscardHandler),
		UnixNow: func() uint64 { return 0 }, MayBeStandby: new(atomic.Bool),
		WallClock: func() time.Time { return time.Unix(1, 0) },
		Dialer:    routertest.NewNetwork(steps, routertest.NewCluster(1, 3, 1)), Witness: witness,
		// No step runs, so none of these is called.
		Peers: struct{ Peers }{}, Links: struct{ links.Dialer }{}, MemberCaller: struct{ MemberCaller }{},
		Probes: unobserved{}, ProcessorTime: func() ProcessorTime { return ProcessorTime{} },
		Gauges: func() []Gauge { return nil }, SettingChanged: func(string, string) {}, Stop: func(error) {},
		ContinueRestore: func() {}, ContinueStandby: func() {}, LogLevel: new(loglevel.Override),
		ExpiringClients:      func() []*pb.ExpiringClient { return nil },
		UnprotectedFiles:     func() []string { return nil },
		Certificates:         func() []*pb.PortCertificates { return nil },
		ExpiringCertificates: func() []*pb.ExpiringCertificate { return nil }})
	if err != nil {
		t.Fatal(err)
	}
	if n.CatchUp().Check() == nil {
		t.Error("the node has caught up before any other could answer")
	}
	clock.now += cutOffAfter
	if err := n.CatchUp().Check(); err != nil {
		t.Errorf("a node without a majority keeps its supervisor waiting: %v", err)
	}
}
