package server_test

import (
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestMembersAgreeOnBeingAStandby(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 2, 2)
	a, b := nodes[0], nodes[1]
	b.cfg.Standby = true // a would found
	a.start()
	b.start()
	for n, want := range map[*etcdNode]string{a: "has --standby", b: "does not have --standby"} {
		for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
			info, err := pb.NewClusterClient(n.conn).Info(t.Context(), &pb.InfoRequest{})
			if strings.Contains(info.GetUninitialized().GetWaitsFor(), want) {
				break
			}
			if info.GetNodeId() != 0 || time.Now().After(end) {
				t.Fatalf("member %s says %v, %v", n.cfg.Member.Name, info, err)
			}
		}
	}
	a.stop()
	a.cfg.Standby = true
	startEtcdNodes(a)
	a.expect(rpctypes.ErrGRPCNotSupportedForLearner)(a.Put(t.Context(), &etcdpb.PutRequest{Key: []byte("k")}))
}

func TestAStandbyReplacesAMemberAtItsPeerURL(t *testing.T) {
	nodes, ca := newEtcdNodes(t, 2, 1), certstest.NewAuthority(t, "etcd")
	a, b, own := nodes[0], nodes[1], ca.Issue("members", certstest.Options{Server: true})
	a.trust(peerConfig(ca, own))
	b.trust(peerConfig(ca, own))
	a.cfg.Standby = true
	startEtcdNodes(a)
	a.expect(rpctypes.ErrGRPCNotSupportedForLearner)(a.add(b, false)) // at the client URL
	for _, n := range nodes {
		n.conn = n.dial("passthrough:///"+n.cfg.Listen, credentials.NewTLS(ca.ClientConfig(own)))
		n.ClusterClient = etcdpb.NewClusterClient(n.conn)
	}
	must(a.add(b, false))
	startEtcdNodes(b)
	must(b.remove(a.id))
	b.expectList("b", 1)
	b.expect(rpctypes.ErrGRPCNotSupportedForLearner)(b.Put(t.Context(), &etcdpb.PutRequest{Key: []byte("k")}))
}
