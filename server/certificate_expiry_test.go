package server_test

import (
	"context"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// The members have served no request before the expiry, so none of their connections was opened for one.
func TestMembersServeAfterAPeerCertificateHasExpired(t *testing.T) {
	cputest.Long(t)
	nodes, ca := newEtcdNodes(t, 3, 3), certstest.NewAuthority(t, "etcd")
	expiry := time.Now().Add(25 * time.Second) // they need a few seconds to start and connect
	for i, until := range []time.Time{{}, {}, expiry} {
		nodes[i].trust(peerConfig(ca, ca.Issue("peer", certstest.Options{Server: true, NotAfter: until})))
	}
	startEtcdNodes(nodes...)
	time.Sleep(time.Until(expiry))

	ctx, cancel := context.WithTimeout(t.Context(), waittest.Patience)
	defer cancel()
	conns := map[*etcdNode]etcdpb.WatchClient{}
	for _, n := range nodes {
		conn := n.dial(n.cfg.EtcdPort.SocketURLs[0], insecure.NewCredentials())
		n.MaintenanceClient, conns[n] = etcdpb.NewMaintenanceClient(conn), etcdpb.NewWatchClient(conn)
	}
	for _, leader := range []*etcdNode{nodes[2], nodes[0]} {
		waittest.Eventually(t, "the leader moves", func() (err error) {
			for _, n := range nodes {
				if _, err = n.MoveLeader(ctx, &etcdpb.MoveLeaderRequest{TargetID: leader.id}); err == nil {
					break
				}
			}
			return err
		})
		for _, n := range nodes {
			watch := must(conns[n].Watch(ctx))
			must(0, watch.Send(&etcdpb.WatchRequest{RequestUnion: &etcdpb.WatchRequest_CreateRequest{
				CreateRequest: &etcdpb.WatchCreateRequest{Key: []byte("k")}}}))
			must(watch.Recv())
			n.put()
			if r, err := watch.Recv(); len(r.GetEvents()) != 1 {
				t.Fatalf("the watch at %s gets %v, %v", n.cfg.Member.Name, r, err)
			}
		}
	}
}

func TestReportNamesTheExpiringCertificatesOfClients(t *testing.T) {
	n, ca := newEtcdNodes(t, 1, 1)[0], certstest.NewAuthority(t, "etcd")
	own, address := ca.Issue("server", certstest.Options{Server: true}), porttest.Reserve(t)
	n.cfg.EtcdPort = server.EtcdPortConfig{ListenURLs: []string{"https://" + address}, CertFile: own.CertFile,
		KeyFile: own.KeyFile, TrustedCAFile: ca.CertFile}
	startEtcdNodes(n)
	for name, left := range map[string]time.Duration{"billing": 10 * time.Minute, "app": 59 * time.Minute} {
		c := ca.Issue(name, certstest.Options{NotAfter: time.Now().Add(left)})
		conn := n.dial("passthrough:///"+address, credentials.NewTLS(ca.ClientConfig(c)))
		must(etcdpb.NewKVClient(conn).Range(t.Context(), &etcdpb.RangeRequest{Key: []byte("k")}))
	}
	report := must(pb.NewPeerClient(n.conn).NodeReport(t.Context(), &pb.NodeReportRequest{}))
	if due := report.Node.ExpiringClients; len(due) != 1 || due[0].Name != "billing" || due[0].Connections != 1 {
		t.Errorf("the report has %v", due)
	}
}
