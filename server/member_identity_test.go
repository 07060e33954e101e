package server_test

import (
	"errors"
	"os"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The lost member was added later, with the flags of `etcdctl member add`, which have no token.
func TestOnlyTheClustersTokenTakesALostMembersPlace(t *testing.T) {
	cputest.Long(t)
	nodes, ca := newEtcdNodes(t, 3, 2), certstest.NewAuthority(t, "etcd")
	for i, n := range nodes {
		n.trust(peerConfig(ca, ca.Issue(n.cfg.Member.Name, certstest.Options{Server: true})))
		if i < 2 {
			n.cfg.Member.Token, n.cfg.Member.LatestToken = "production", "production"
		}
	}
	startEtcdNodes(nodes[:2]...)
	lost := nodes[2]
	must(nodes[0].add(lost, false))
	startEtcdNodes(lost)
	lost.put()
	lost.stop()
	must(0, os.RemoveAll(lost.cfg.Store))

	m := lost.cfg.Member
	m.InitialCluster, m.Existing, m.Remote = []member.Peer{{Name: m.Name, URLs: m.PeerURLs}}, false, true
	lost.start()
	select {
	case <-lost.ready:
		t.Fatal("a server without the token serves")
	case <-lost.ended:
	}
	if !errors.Is(lost.err, join.ErrNoToken) {
		t.Fatalf("it ends with %v", lost.err)
	}
	m.Token, m.LatestToken = "production", "production"
	startEtcdNodes(lost)
	lost.expectKey()
}

func TestAnotherClustersMemberIsNotFound(t *testing.T) {
	cputest.Long(t)
	nodes, ctx := newEtcdNodes(t, 2, 1), t.Context()
	own, other := nodes[0], nodes[1]
	other.cfg.Member.InitialCluster, other.cfg.Member.Existing = other.cfg.Member.InitialCluster[1:], false
	startEtcdNodes(nodes...)
	s, listed := own.status(), must(own.MemberList(ctx, &etcdpb.MemberListRequest{})).Members[0].ID
	if listed == other.status().Header.MemberId || s.Header.MemberId != listed || s.Leader != listed {
		t.Errorf("member %x has the status %v, and the other cluster has member %x", listed, s, other.id)
	}
	for _, id := range []uint64{other.id, uint64(own.node)} {
		own.expect(rpctypes.ErrGRPCMemberNotFound)(own.remove(id))
		own.expect(rpctypes.ErrGRPCMemberNotFound)(own.promote(id))
		own.expect(rpctypes.ErrGRPCMemberNotFound)(own.MemberUpdate(ctx,
			&etcdpb.MemberUpdateRequest{ID: id, PeerURLs: own.cfg.Member.PeerURLs}))
		own.expect(rpctypes.ErrGRPCBadLeaderTransferee)(own.MoveLeader(ctx, &etcdpb.MoveLeaderRequest{TargetID: id}))
	}
}

func TestMemberIDsOfVersion15AreAccepted(t *testing.T) {
	nodes, ctx := newEtcdNodes(t, 2, 1), t.Context()
	a := nodes[0]
	startEtcdNodes(a)
	former := func(id uint64) uint64 {
		return clusterid.MemberID(a.cluster, clusterversion.V15, shard.NodeID(uint32(id)))
	}
	added := must(a.add(nodes[1], true)).Member.ID
	if s := a.status(); float64(added) == float64(s.Header.MemberId) || s.Leader != a.id {
		t.Errorf("member %x has the status %v, and has added member %x", a.id, s, added)
	}
	must(a.MoveLeader(ctx, &etcdpb.MoveLeaderRequest{TargetID: former(a.id)}))
	a.expect(rpctypes.ErrGRPCLearnerNotReady)(a.promote(former(added)))
	must(a.MemberUpdate(ctx, &etcdpb.MemberUpdateRequest{ID: former(added), PeerURLs: nodes[1].cfg.Member.PeerURLs}))
	must(a.remove(former(added)))
	a.expectList("a", 1)
}
