package transport

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/hosttest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

const v14, v15 = clusterversion.V14, clusterversion.V15

// notFinalized has the versions of a node whose binary was replaced.
var notFinalized = clusterversion.State{Newest: v15, Minimum: v14, Active: v14}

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
	a, b := startVersioned(f, 1, 1, notFinalized), startVersioned(f, 2, 1, notFinalized)
	exchange(t, a, b, "before")
	a.raise(v15, v14)
	exchange(t, a, b, "one is raised")
	b.raise(v15, v14)
	exchange(t, a, b, "both are raised")
	a.raise(v15, v15)
	exchange(t, a, b, "one is active")
	if len(a.refusals)+len(b.refusals) > 0 {
		t.Error("a refusal was reported, which would end the process")
	}
}

func TestRaisedNodeEndsConnectionsOfOlderOnes(t *testing.T) {
	f := newTCPFixture(t)
	n, old := startVersioned(f, 1, 1, notFinalized), startVersioned(f, 2, 1, finalizedAt(v14))
	exchange(t, n, old, "before")
	n.raise(v15, v14)
	excluded(t, n, old, TooOld, "up to 14 (Kiloraft 0.14.0), and the cluster was finalized at version 15")
}

// The image has the higher incarnation. If that were remembered, the node's own store would be refused afterwards.
func TestOldStoreIsRefusedAndForgotten(t *testing.T) {
	f := newTCPFixture(t)
	finalized := finalizedAt(v15)
	n := startVersioned(f, 1, 1, finalized)
	excluded(t, n, startVersioned(f, 2, 9, notFinalized), OldStore, "image from before")
	f.stop(2)
	exchange(t, n, startVersioned(f, 2, 3, finalized), "with its own store")
}

// A node whose store is at version 1 names its versions only after it was refused as too old. It then learns what is
// wrong: its binary, or its store.
func TestNodeAtVersion1IsToldWhyItIsRefused(t *testing.T) {
	n, h := startVersioned(newTCPFixture(t), 1, 1, notFinalized), testHandshake()
	named := func(newest clusterversion.Version) []byte {
		h := testHandshake()
		h.Versions = clusterversion.Initial
		h.Versions.Newest = newest
		return appendHandshakeRequest(nil, &h)
	}
	for name, c := range map[string]struct {
		request []byte
		want    Reason
	}{
		"no versions":   {unversioned(appendHandshakeRequest(nil, &h), testVersions), TooOld},
		"an old binary": {named(v14 - 1), TooOld},
		"an old store":  {named(v14), OldStore},
	} {
		_, err := answer(t, dialRaw(t, n.cfg.Address).open(c.request))
		if refused, ok := errors.AsType[*RefusedError](err); !ok || refused.Reason != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestVersionedHandshake(t *testing.T) {
	h := testHandshake()
	h.Versions = clusterversion.State{Newest: 300, Minimum: v15, Active: v14}
	b := appendHandshakeRequest(nil, &h)
	h.Past = &past{position: 9, lineage: storage.Lineage{{Incarnation: 2}}}
	got, err := decodeHandshakeRequest(append(appendHandshakeRequest(nil, &h), "a later field"...))
	if err != nil || !reflect.DeepEqual(got, h) {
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
