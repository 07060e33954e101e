package server_test

import (
	"context"
	"sync/atomic"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/etcd/member"
	"github.com/kiloraft/kiloraft/internal/testkit/cputest"
)

// fakeEtcdFiles have one key. test/etcd/migration takes real ones over.
type fakeEtcdFiles struct {
	loaded   atomic.Bool
	fencing  chan struct{} // gets a value from Fence
	mayFence chan struct{} // Fence waits for it, unless it is nil
}

func (f *fakeEtcdFiles) Load(ctx context.Context, c *client.Client, _ grpc.ClientConnInterface) error {
	f.loaded.Store(true)
	_, err := c.Put(ctx, []byte("k"), []byte("v"))
	return err
}

func (f *fakeEtcdFiles) Fence() error {
	if f.fencing <- struct{}{}; f.mayFence != nil {
		<-f.mayFence
	}
	return nil
}

func (n *etcdNode) haveEtcdData(voters int, state member.EtcdState) *fakeEtcdFiles {
	files := &fakeEtcdFiles{fencing: make(chan struct{}, 100)}
	n.cfg.Member.Etcd = &member.EtcdData{Self: n.cfg.Member.Name, Voters: voters, EtcdState: state}
	n.cfg.EtcdFiles = files
	return files
}

func TestNobodyServesBeforeAllHaveFenced(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 2, 2)
	a, b := nodes[0], nodes[1]
	a.trust(nil)
	b.trust(nil)
	behind := a.haveEtcdData(2, member.EtcdState{Applied: 7, LastWrite: 9, Digest: 1})
	ahead := b.haveEtcdData(2, member.EtcdState{Applied: 8, Digest: 3})
	behind.mayFence = make(chan struct{})
	a.start()
	b.start()
	<-behind.fencing
	<-ahead.fencing
	_, err := b.Range(t.Context(), &etcdpb.RangeRequest{Key: []byte("k")}, grpc.WaitForReady(true))
	close(behind.mayFence)
	if status.Code(err) != codes.Unavailable {
		t.Fatalf("a read before the last fence: %v", err)
	}
	<-a.ready
	a.expectKey()
	if behind.loaded.Load() {
		t.Error("the member that is behind has loaded its data")
	}
}

func TestTakeoverRefusesWhatWouldLoseWrites(t *testing.T) {
	for refusal, other := range map[string]member.EtcdState{
		"has writes that its database lacks": {Applied: 6, LastWrite: 8, Digest: 3},
		"different keys at the same index":   {Applied: 7, Digest: 3},
		"this member has none":               {},
	} {
		t.Run(refusal, func(t *testing.T) {
			nodes := newEtcdNodes(t, 2, 2)
			nodes[0].haveEtcdData(2, member.EtcdState{Applied: 7, LastWrite: 9, Digest: 1})
			if other.Digest != 0 {
				nodes[1].haveEtcdData(2, other)
			}
			nodes[0].start()
			nodes[1].start()
			nodes[0].awaitRefusal(refusal)
		})
	}
}
