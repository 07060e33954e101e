package node

import (
	"flag"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/network/linkprobe"
	"github.com/kiloraft/kiloraft/node/peers"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

// unobserved is a peers.ProbeObserver without metrics.
type unobserved struct{}

func (unobserved) ProbeSent(shard.NodeID, bool)              {}
func (unobserved) ProbeAnswered(shard.NodeID, time.Duration) {}

// newIdleProber returns a prober whose clock stays at 0, and whose links carry nothing else.
func newIdleProber(sent func(datagram []byte)) *peers.Prober {
	return peers.NewProber(peers.ProberConfig{
		Now:       func() time.Duration { return 0 },
		Send:      func(_ shard.NodeID, datagram []byte) bool { sent(datagram); return true },
		TrafficTo: func(shard.NodeID) linkprobe.Traffic { return linkprobe.Traffic{} },
		Observer:  unobserved{},
	})
}

func TestFormatOfDatagrams(t *testing.T) {
	s := goldentest.NewSamples(t, "v1_node_datagrams", *update)
	var sent []byte
	p := newIdleProber(func(datagram []byte) { sent = datagram })
	p.Synced(2, 3*time.Millisecond)
	for range 300 {
		p.Probe([]shard.NodeID{4})
	}
	p.Receive(4, s.Bytes("probe", sent))
	s.Bytes("answer to a probe", sent)
	s.Bytes("a disk without pressure", diskDatagram(0))
	s.Bytes("a full disk", diskDatagram(diskFull))
	s.Check()
}

func TestFormatOfDiskWithRoom(t *testing.T) {
	s := goldentest.NewSamples(t, "v8_disk_datagram", *update)
	s.Bytes("a full disk with room for updates", diskDatagram(diskFullWithRoom))
	s.Check()
}

func TestKindsOfDatagrams(t *testing.T) {
	l := goldentest.NewList(t, "node_datagrams", *update)
	l.Add("declared kind %d", linkprobe.KindProbe)
	l.Add("declared kind %d", linkprobe.KindAnswer)
	l.Constants("declared kind", "datagramDisk")
	l.Check()
}
