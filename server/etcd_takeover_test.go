package server_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// fakeEtcdFiles have one key. test/etcd/migration takes real ones over.
type fakeEtcdFiles struct {
	check    func() // is called by Check, unless it is nil
	loaded   atomic.Bool
	fencing  chan struct{} // gets a value from Fence
	mayFence chan struct{} // Fence waits for it, unless it is nil
}

func (f *fakeEtcdFiles) Check(context.Context) error {
	if f.check != nil {
		f.check()
	}
	return nil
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

func TestProbesAreAnsweredWhileEtcdsKeysAreRead(t *testing.T) {
	a, url := newEtcdNodes(t, 1, 1)[0], "http://"+porttest.Reserve(t)
	a.trust(nil)
	a.cfg.EtcdPort.ListenURLs = []string{url}
	web := http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	answers := map[string]int{}
	a.haveEtcdData(1, member.EtcdState{Applied: 1, Digest: 1}).check = func() {
		probe := healthpb.NewHealthClient(a.dial(a.cfg.EtcdPort.SocketURLs[0], insecure.NewCredentials()))
		r, err := probe.Check(t.Context(), &healthpb.HealthCheckRequest{})
		if r.GetStatus() != healthpb.HealthCheckResponse_NOT_SERVING {
			t.Errorf("the probe by gRPC gets %v, %v", r, err)
		}
		for _, path := range []string{"/livez", "/readyz"} {
			if r, err := web.Get(url + path); err == nil {
				answers[path] = r.StatusCode
				_ = r.Body.Close()
			}
		}
	}
	startEtcdNodes(a)
	if answers["/livez"] != http.StatusOK || answers["/readyz"] != http.StatusServiceUnavailable {
		t.Errorf("the probes get %v", answers)
	}
	a.expectKey()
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

func TestALearnerOfEtcdStaysOne(t *testing.T) {
	nodes := newEtcdNodes(t, 2, 2)
	learner, voter := nodes[0], nodes[1]
	learner.cfg.Member.InitialCluster[0].Learner = true // both have this list
	learner.haveEtcdData(1, member.EtcdState{Applied: 8, Digest: 3})
	voter.haveEtcdData(1, member.EtcdState{Applied: 7, Digest: 1})
	startEtcdNodes(nodes...)
	voter.expectList("b a*", 1)
	learner.stop()
	voter.put()
}
