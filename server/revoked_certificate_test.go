package server

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/revocation"
	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard/policyseq"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// startUnreadRevocation is startUnreadChanges with certificates, in a cluster that has never had users.
func startUnreadRevocation(t *testing.T) (*unreadChanges, *secureServer) {
	cputest.Long(t)
	t.Parallel()
	started := make(chan *node.Node, 1)
	n := startSecureServer(t, func(c *Config) {
		next := c.observe
		c.observe = func(rpc *grpc.Server, s any) {
			next(rpc, s)
			started <- s.(*server).node
		}
	})
	x := &unreadChanges{t: t, node: <-started, heard: policyseq.NewHeard(func() {})}
	environment, dialer := prod.New(), router.NewGRPCDialer(n.credentials(certs.Node))
	x.other = router.New(router.Config{Env: environment, Dialer: dialer, Endpoints: []string{n.address},
		Logger: slog.New(slog.DiscardHandler), DirectOnly: true, HeardPolicy: x.heard})
	x.records = catalog.New(x.other, environment, environment.NewQueue("records"))
	t.Cleanup(func() {
		x.other.Close()
		_ = dialer.Close()
		environment.Close()
	})
	return x, n
}

func revokeAdmin(p *auth.Policy) error {
	p.SetRevocations(revocation.List{{Name: "admin", UnixNanos: time.Now().UnixNano()}})
	return nil
}

func TestNoCallPassesAnUnreadRevocationOfItsCertificate(t *testing.T) {
	x, n := startUnreadRevocation(t)
	ctx, key := t.Context(), []byte("secret")
	untilRead, giveUp := context.WithCancel(ctx) // the Go client keeps connecting, because certificates get renewed
	defer giveUp()
	admin, innocent := n.connect(certs.Admin), etcdpb.NewKVClient(n.connect(certs.Client))
	native := succeed(openNative(t, client.Options{Endpoints: []string{n.address}, CertsDir: n.dir, CertName: "admin"}))
	succeed(native.Put(ctx, key, nil))
	nativeWatch := succeed(native.Watch(untilRead, client.WatchOptions{Key: key}))
	etcdWatch := createdWatch(ctx, admin, "secret")

	// These are admitted before the revocation, and reach their leaders after it.
	releaseRefreshes, releaseRouter := x.holdRefreshes(), x.holdRouter()
	var calls sync.WaitGroup
	fails := func(what string, call func() error) {
		calls.Go(func() {
			if call() == nil {
				t.Errorf("%s has succeeded", what)
			}
		})
	}
	fails("put", func() error {
		return errorOf(etcdpb.NewKVClient(admin).Put(ctx, &etcdpb.PutRequest{Key: []byte("revoked/etcd")}))
	})
	calls.Go(func() {
		if _, err := innocent.Put(ctx, &etcdpb.PutRequest{Key: []byte("innocent")}); err != nil {
			t.Errorf("the put of another certificate: %v", err)
		}
	})
	time.Sleep(callsArrive)
	x.commit(revokeAdmin)
	releaseRouter()
	other := client.FromRouter(x.other)
	succeed(other.Put(ctx, key, []byte("written afterwards")))

	fails("native put", func() error { return errorOf(native.Put(untilRead, []byte("revoked/native"), nil)) })
	fails("native watch", func() error { return errorOf(nativeWatch.Next()) })
	fails("etcd's watch", func() error { return errorOf(etcdWatch.Recv()) })
	fails("range", func() error { return rangeOf(ctx, admin, "secret") })
	fails("export", func() error { return errorOf(pb.NewAdminClient(admin).ExportPolicy(ctx, &pb.ExportPolicyRequest{})) })
	fails("user add", func() error {
		return errorOf(etcdpb.NewAuthClient(admin).UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: "back door"}))
	})
	fails("undo", func() error {
		return errorOf(pb.NewAdminClient(admin).RevokeCertificate(ctx, &pb.RevokeCertificateRequest{Name: "admin", Undo: true}))
	})
	time.Sleep(callsArrive)
	releaseRefreshes()
	time.AfterFunc(callsArrive, giveUp)
	calls.Wait()
	if written := succeed(other.Count(ctx, []byte("revoked/"), []byte("revoked0"), 0)); written > 0 {
		t.Errorf("%d writes of the revoked certificate have taken effect", written)
	}
	if view, _ := x.node.Policy().View(); len(view.Policy().Users) > 0 || len(view.Policy().Revocations) != 1 {
		t.Errorf("the policy is %+v", view.Policy())
	}
}

func TestOfTwoAdminsWhoRevokeEachOtherOneRemains(t *testing.T) {
	n := startSecureServer(t)
	succeed(certs.CreateClient(certs.Request{Dir: n.dir}, "rival", true))
	var calls sync.WaitGroup
	var errs [2]error
	connected := make(chan struct{})
	for i, names := range [2][2]string{{"admin", "rival"}, {"rival", "admin"}} {
		admin := pb.NewAdminClient(n.connect(certs.Role(names[0])))
		succeed(admin.RevokeCertificate(t.Context(), &pb.RevokeCertificateRequest{Name: "somebody"}))
		calls.Go(func() {
			<-connected
			_, errs[i] = admin.RevokeCertificate(t.Context(), &pb.RevokeCertificateRequest{Name: names[1]})
		})
	}
	close(connected)
	calls.Wait()
	r := succeed(pb.NewDiagnosisClient(n.connect(certs.Client)).Certificates(t.Context(), &pb.CertificatesRequest{}))
	if len(r.Revocations) != 2 || (errs[0] == nil) == (errs[1] == nil) {
		t.Errorf("the list is %v, after %v", r.Revocations, errors.Join(errs[:]...))
	}
}

// A backup's or a source's list is added like any other entry.
func TestListThatWouldLockOutIsRefused(t *testing.T) {
	n := startSecureServer(t)
	admin := pb.NewAdminClient(n.connect(certs.Admin))
	for name, want := range map[string]string{"admin": "the one that this command uses", "127.0.0.1": "node 1, which is live"} {
		list := revocation.AppendList(nil, revocation.List{{Name: name, UnixNanos: time.Now().UnixNano()}})
		for _, q := range []*pb.RevokeCertificateRequest{{List: list}, {Name: name}} {
			if _, err := admin.RevokeCertificate(t.Context(), q); err == nil || !strings.Contains(api.Error(err).Error(), want) {
				t.Errorf("%v: %v", q, err)
			}
		}
	}
}
