package server_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/server/force"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// awaitMembers returns the number of members that the node lists once it serves. That needs no majority.
func (n *etcdNode) awaitMembers() (members int) {
	clustertest.Eventually(n.t, "the member lists the members", func() error {
		r, err := n.MemberList(n.t.Context(), &etcdpb.MemberListRequest{}, grpc.WaitForReady(true))
		members = len(r.GetMembers())
		return err
	})
	return members
}

func (n *etcdNode) expectForceRefused(text string) {
	n.t.Helper()
	n.cfg.Member.Alone = true
	n.start()
	select {
	case <-n.ready:
		n.t.Fatalf("the member serves; want %q", text)
	case <-n.ended:
	}
	if n.err == nil || !strings.Contains(n.err.Error(), text) || force.NoteOf(n.cfg.Store).Exists() {
		n.t.Fatalf("the member ends with %v; want %q, and no note", n.err, text)
	}
}

// forceAndGrow returns two members with the flag. a has outlived a first b.
func forceAndGrow(t *testing.T) (a, b *etcdNode) {
	nodes := newEtcdNodes(t, 2, 2)
	a, b = nodes[0], nodes[1]
	startEtcdNodes(a, b)
	a.put()
	b.stop()
	a.stop()
	a.cfg.Member.Alone = true
	startEtcdNodes(a)
	a.awaitMembers()
	a.expectList("a", 1)
	a.expectKey()
	must(a.add(b, false))
	b.cfg.Store, b.cfg.Member.Existing, b.cfg.Member.Alone = t.TempDir(), true, true
	startEtcdNodes(b)
	a.expectList("a b", 2)
	a.stop()
	b.stop()
	return a, b
}

func TestAForceFlagThatWasLeftSplitsNoCluster(t *testing.T) {
	cputest.Long(t)
	a, b := forceAndGrow(t)
	for _, n := range []*etcdNode{a, b} {
		n.start()
		if got := n.awaitMembers(); got != 2 {
			t.Fatalf("member %s has started before the other, and lists %d members", n.cfg.Member.Name, got)
		}
		n.stop()
		_ = force.NoteOf(n.cfg.Store).Remove()
	}
	startEtcdNodes(a, b) // as if the flag had come back
	a.awaitMembers()
	a.expectList("a b", 2)
}

func TestASecondDisaster(t *testing.T) {
	cputest.Long(t)
	_, b := forceAndGrow(t)
	b.cfg.Member.Alone = false
	b.start()
	b.awaitMembers()
	b.stop()
	b.cfg.Member.Alone = true
	startEtcdNodes(b)
	b.awaitMembers()
	b.expectList("b", 1)
	b.expectKey()
}

func TestForceBesideARunningCluster(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 3, 2)
	a, b, copied := nodes[0], nodes[1], nodes[2]
	startEtcdNodes(a, b)
	a.put()
	b.stop()
	b.expectForceRefused("the cluster still has quorum")

	copyStore := func(change func(*storage.Engine, *storage.Batch) error) {
		copied.cfg.Store = filepath.Join(t.TempDir(), "store")
		err := os.CopyFS(copied.cfg.Store, os.DirFS(b.cfg.Store))
		e := must(storage.Open(storage.Config{Dir: copied.cfg.Store, MemoryBytes: 32 << 20}))
		batch := e.NewBatch()
		if err := errors.Join(err, change(e, batch), e.Commit(batch), e.Close()); err != nil {
			t.Fatal(err)
		}
	}
	for refusal, change := range map[string]func(*storage.Engine, *storage.Batch) error{
		"lacks a shard": func(e *storage.Engine, batch *storage.Batch) error { return e.StageRemoval(batch, 2, 100) },
		"may be corrupt": func(_ *storage.Engine, batch *storage.Batch) error {
			var spans quarantine.Set
			spans.Put(shard.UserSpan(), quarantine.Outvoted)
			batch.PutQuarantine(spans.Encode())
			return nil
		},
	} {
		copyStore(change)
		copied.expectForceRefused(refusal)
		err := force.Preview(copied.cfg.Store, nil, copied.cfg.Member, func(s *force.Survivor) {
			if s.Refusal() == nil || len(s.Addresses) != 2 || s.Identity.Incarnation != 1 {
				t.Errorf("after %q the store has %v and %v", refusal, s.Identity, s.Addresses)
			}
		})
		if err != nil {
			t.Error(err)
		}
	}

	copyStore(func(*storage.Engine, *storage.Batch) error { return nil })
	b.cfg.Member.Alone = false
	startEtcdNodes(copied, b)
	copied.expectList("c", 1)
	copied.expectKey()
	must(copied.DeleteRange(t.Context(), &etcdpb.DeleteRangeRequest{Key: []byte("k")}))
	a.expectList("a b", 2)
	a.expectKey()
}

func TestMembersThatHaveAllMovedFindEachOther(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 2, 2)
	startEtcdNodes(nodes...)
	var list []member.Peer
	for _, n := range nodes {
		n.stop()
		n.cfg.Listen = porttest.Reserve(t)
		n.cfg.Member.PeerURLs = []string{"http://" + n.cfg.Listen}
		list = append(list, member.Peer{Name: n.cfg.Member.Name, URLs: n.cfg.Member.PeerURLs})
	}
	nodes[0].cfg.Member.Hints, nodes[1].cfg.Member.Hints = list, list
	startEtcdNodes(nodes...)
}
