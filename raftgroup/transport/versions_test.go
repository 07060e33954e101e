package transport

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/hosttest"
	"github.com/kiloraft/kiloraft/shard"
)

const v1, v2 = clusterversion.V1, clusterversion.V2

// versionedNode is a node with a gate, which records its refusals.
type versionedNode struct {
	*tcpNode
	*hosttest.Recorder
	id       shard.NodeID
	gate     *clusterversion.Gate
	refusals chan *RefusedError
}

func startVersioned(f *tcpFixture, id shard.NodeID, incarnation uint64, s clusterversion.State) *versionedNode {
	return startConfigured(f, id, incarnation, clusterversion.NewGate(s), func(*Config) {})
}

func startConfigured(f *tcpFixture, id shard.NodeID, incarnation uint64, gate *clusterversion.Gate, adjust func(*Config)) *versionedNode {
	n := &versionedNode{Recorder: hosttest.NewRecorder(), id: id, gate: gate, refusals: make(chan *RefusedError, 1)}
	f.adjust = func(c *Config) {
		adjust(c)
		c.Gate, c.OnRefused = n.gate, func(_ shard.NodeID, why *RefusedError) {
			select {
			case n.refusals <- why:
			default:
			}
		}
	}
	n.tcpNode = f.startTCP(id, incarnation, n.Recorder)
	return n
}

func (n *versionedNode) raise(minimum, active clusterversion.Version) {
	n.gate.Raise(minimum, active)
	n.RefuseOlder()
}

func (n *versionedNode) has(source *versionedNode, text string) bool {
	n.Recorder.Mu.Lock()
	defer n.Recorder.Mu.Unlock()
	return slices.Contains(n.Received[source.id], text)
}

// exchange sends messages and snapshots in both directions until they arrive.
func exchange(t *testing.T, a, b *versionedNode, text string) {
	t.Helper()
	for _, pair := range [][2]*versionedNode{{a, b}, {b, a}} {
		sender, receiver := pair[0], pair[1]
		hosttest.Poll(t, text, func() bool { return hosttest.Send(sender, receiver.id, text) && receiver.has(sender, text) })
		o := hosttest.NewOutcome()
		hosttest.SendSource(sender, receiver.id, []byte(text), &hosttest.Source{}, o.Done)
		if err := o.Wait(t); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
}

// excluded checks that nothing passes between a node and an older one, and that the older one is told why.
func excluded(t *testing.T, n, older *versionedNode, reason Reason, text string) {
	t.Helper()
	failed := n.Stats().ConnectsFailed
	hosttest.Poll(t, "refusals", func() bool {
		hosttest.Send(n, older.id, "excluded")
		hosttest.Send(older, n.id, "excluded")
		return len(older.refusals) > 0 && n.Stats().ConnectsFailed > failed+1
	})
	if why := <-older.refusals; why.Reason != reason || !strings.Contains(why.Text, text) {
		t.Errorf("the older node is told %v", why)
	}
	if n.has(older, "excluded") || older.has(n, "excluded") || len(n.refusals) > 0 {
		t.Error("a message has passed, or the newer node was refused")
	}
}

// Nodes learn of each step of a finalization at different times, and stay in touch.
func TestNodesConnectThroughAFinalization(t *testing.T) {
	f := newTCPFixture(t)
	a, b := startVersioned(f, 1, 1, clusterversion.State{Newest: v2}), startVersioned(f, 2, 1, clusterversion.State{Newest: v2})
	exchange(t, a, b, "before")
	a.raise(v2, v1)
	exchange(t, a, b, "one is raised")
	b.raise(v2, v1)
	exchange(t, a, b, "both are raised")
	a.raise(v2, v2)
	exchange(t, a, b, "one is active")
	if len(a.refusals)+len(b.refusals) > 0 {
		t.Error("a refusal was reported, which would end the process")
	}
}

func TestRaisedNodeEndsConnectionsOfOlderOnes(t *testing.T) {
	f := newTCPFixture(t)
	n, old := startVersioned(f, 1, 1, clusterversion.State{Newest: v2}), startVersioned(f, 2, 1, clusterversion.Initial)
	exchange(t, n, old, "before")
	n.raise(v2, v1)
	excluded(t, n, old, TooOld, "up to 1 (Kiloraft 0.1.0), and the cluster was finalized at version 2")
}

// The image has the higher incarnation. If that were remembered, the node's own store would be refused afterwards.
func TestOldStoreIsRefusedAndForgotten(t *testing.T) {
	f := newTCPFixture(t)
	finalized := clusterversion.State{Newest: v2, Minimum: v2, Active: v2}
	n := startVersioned(f, 1, 1, finalized)
	excluded(t, n, startVersioned(f, 2, 9, clusterversion.State{Newest: v2}), OldStore, "image from before")
	f.stop(2)
	exchange(t, n, startVersioned(f, 2, 3, finalized), "with its own store")
}

func TestVersionedHandshake(t *testing.T) {
	h := testHandshake()
	h.Versions = handshakeVersions{Newest: 300, Minimum: v2, Active: v1}
	b := appendHandshakeRequest(nil, &h)
	if got, err := decodeHandshakeRequest(append(slices.Clone(b), "a later field"...)); err != nil || got != h {
		t.Errorf("%+v, %v", got, err)
	}
	for n := range len(b) {
		if _, err := decodeHandshakeRequest(b[:n]); !errors.Is(err, shard.ErrMalformed) {
			t.Errorf("%d bytes: %v", n, err)
		}
	}
	b[1]++
	if _, err := decodeHandshakeRequest(b); err == nil || !strings.Contains(err.Error(), "format 6; this node, whose newest cluster version is") {
		t.Errorf("an unknown format: %v", err)
	}
}
