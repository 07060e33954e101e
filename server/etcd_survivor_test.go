package server_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func saveSnapshot(t *testing.T, conn *grpc.ClientConn) (*etcdsnapshot.Reader, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stream, err := etcdpb.NewMaintenanceClient(conn).Snapshot(ctx, &etcdpb.SnapshotRequest{}, grpc.WaitForReady(true))
	var file []byte
	for err == nil {
		var r *etcdpb.SnapshotResponse
		r, err = stream.Recv()
		file = append(file, r.GetBlob()...)
	}
	if err != io.EOF {
		return nil, err
	}
	path := filepath.Join(t.TempDir(), "snapshot.db")
	must(0, os.WriteFile(path, file, 0o600))
	r := must(etcdsnapshot.Open(ctx, path, etcdsnapshot.Options{}))
	t.Cleanup(r.Close)
	return r, nil
}

func TestSnapshotOfASurvivorHasWholeTransactions(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c, ctx := clustertest.Start(t, clustertest.Config{Nodes: 3, Shards: 4}), t.Context()
	dial := func() *grpc.ClientConn { return (&etcdNode{t: t}).dial(c.Endpoints[0], insecure.NewCredentials()) }
	kv, maintenance := etcdpb.NewKVClient(dial()), etcdpb.NewMaintenanceClient(dial())
	lease := must(etcdpb.NewLeaseClient(dial()).LeaseGrant(ctx, &etcdpb.LeaseGrantRequest{TTL: 900})).ID
	write := func(ctx context.Context, round int) (*etcdpb.TxnResponse, error) {
		q := new(etcdpb.TxnRequest)
		for _, key := range []byte{0x01, 0x50, 0xf0} { // one shard stays unwritten
			put := &etcdpb.PutRequest{Key: []byte{key}, Value: fmt.Append(nil, round), Lease: lease}
			q.Success = append(q.Success, &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: put}})
		}
		return kv.Txn(ctx, q)
	}
	must(write(ctx, 0))
	before := must(maintenance.HashKV(ctx, &etcdpb.HashKVRequest{}))
	writing, stop := context.WithCancel(ctx)
	var writer sync.WaitGroup
	writer.Go(func() {
		for round := 1; writing.Err() == nil; round++ {
			_, _ = write(writing, round)
			time.Sleep(5 * time.Millisecond)
		}
	})
	waittest.Until(t, "transactions are under way", func() bool {
		r, err := kv.Range(ctx, allKeys(true))
		return err == nil && r.Count == 3 && r.Kvs[0].Version > 50
	})
	c.StopNode(1)
	c.StopNode(2)
	stop()
	writer.Wait()
	waittest.Until(t, "the leader's lease has ended", func() bool {
		return must(maintenance.Status(ctx, &etcdpb.StatusRequest{})).Leader == 0
	})

	check := func(when string) {
		conn := dial()
		r, maintenance := must(saveSnapshot(t, conn)), etcdpb.NewMaintenanceClient(conn)
		var values []string
		must(0, r.Keys(ctx, func(kv *mvccpb.KeyValue) error { values = append(values, string(kv.Value)); return nil }))
		if len(values) != 3 || values[0] != values[1] || values[0] != values[2] || r.Leases[lease] != 900 {
			t.Errorf("%s: the values are %q, and the leases %v", when, values, r.Leases)
		}
		if s := must(maintenance.Status(ctx, &etcdpb.StatusRequest{})); s.Header.Revision != r.Revision || s.Leader != 0 {
			t.Errorf("%s: the snapshot is of revision %d, and the status is %v", when, r.Revision, s)
		}
		if h := must(maintenance.HashKV(ctx, &etcdpb.HashKVRequest{Revision: before.HashRevision})); h.Hash != before.Hash {
			t.Errorf("%s: the hash is %v, and was %v", when, h, before)
		}
		if l := must(etcdpb.NewLeaseClient(conn).LeaseLeases(ctx, &etcdpb.LeaseLeasesRequest{})); len(l.Leases) != 1 {
			t.Errorf("%s: the leases are %v", when, l)
		}
	}
	check("on the last node")
	c.StopNode(0)
	c.StartNode(0)
	check("after its restart")
}

func TestSurvivorServesItsAdminAndNoUser(t *testing.T) {
	cputest.Long(t)
	nodes, ca, address := newEtcdNodes(t, 2, 2), certstest.NewAuthority(t, "etcd"), porttest.Reserve(t)
	a, own, ctx := nodes[0], ca.Issue("a", certstest.Options{Server: true}), t.Context()
	peers := certstest.NewAuthority(t, "peers")
	peer := peers.Issue("peer", certstest.Options{Server: true})
	a.trust(peerConfig(peers, peer))
	nodes[1].trust(peerConfig(peers, peer))
	a.cfg.EtcdPort = server.EtcdPortConfig{ListenURLs: []string{"https://" + address}, CertFile: own.CertFile,
		KeyFile: own.KeyFile, TrustedCAFile: ca.CertFile, ClientCertAuth: true}
	startEtcdNodes(nodes...)
	as := func(user string) *grpc.ClientConn {
		return a.dial("passthrough:///"+address, credentials.NewTLS(ca.ClientConfig(ca.Issue(user, certstest.Options{}))))
	}
	users := etcdpb.NewAuthClient(as("root"))
	must(users.UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: "root", Password: "secret"}))
	must(users.UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: "app", Password: "secret"}))
	must(users.UserGrantRole(ctx, &etcdpb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	must(users.AuthEnable(ctx, &etcdpb.AuthEnableRequest{}))
	nodes[1].stop()
	a.stop()
	a.start()

	admin := a.dial("passthrough:///"+a.cfg.Listen, credentials.NewTLS(peers.ClientConfig(peer)))
	if saved := must(must(saveSnapshot(t, admin)).Auth()); !saved.Enabled || len(saved.Users) != 2 {
		t.Errorf("the snapshot has %+v", saved)
	}
	if _, err := saveSnapshot(t, as("root")); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("a user whose rights may be revoked: %v", err)
	}
}

func TestWaitingMemberHasNoLeader(t *testing.T) {
	a, address := newEtcdNodes(t, 2, 2)[0], porttest.Reserve(t)
	a.trust(nil)
	bound := make(chan struct{})
	a.cfg.EtcdPort.MetricsURLs, a.cfg.Bound = []string{"http://" + address}, func(string) { close(bound) }
	a.start()
	select {
	case <-bound:
	case <-a.ended:
		t.Fatal(a.err)
	}
	if got := scrapeNode(t, address).sum("etcd_server_has_leader"); got != 0 {
		t.Errorf("etcd_server_has_leader is %v", got)
	}
}
