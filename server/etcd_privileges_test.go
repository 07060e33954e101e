package server_test

import (
	"strings"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// TestPrivilegesAtAMember has a user with a client's certificate on both ports of `kiloraft etcd`.
func TestPrivilegesAtAMember(t *testing.T) {
	cputest.Long(t)
	m, ctx := certify(newEtcdNodes(t, 1, 1)[0], certstest.NewAuthority(t, "etcd")), t.Context()
	clientAddress := porttest.Reserve(t)
	m.cfg.EtcdPort.ListenURLs = []string{"https://" + clientAddress}
	startEtcdNodes(m.etcdNode)
	m.enableAuth("oncall")
	own, certificate := m.peerPort(m.own), m.ca.Issue("oncall", bothUsages)
	must(etcdpb.NewAuthClient(own).RoleAdd(ctx, &etcdpb.AuthRoleAddRequest{Name: "staff"}))
	must(etcdpb.NewAuthClient(own).UserGrantRole(ctx, &etcdpb.AuthUserGrantRoleRequest{User: "oncall", Role: "staff"}))
	must(pb.NewAdminClient(own).SplitShard(ctx, &pb.SplitShardRequest{Keys: [][]byte{[]byte("secret")}}))
	peerPort := m.peerPort(certificate)
	clientPort := m.dial("passthrough:///"+clientAddress, credentials.NewTLS(m.ca.ClientConfig(certificate)))
	errOf := func(_ any, err error) error { return err }
	expect := func(what string, err error, allowed bool) {
		t.Helper()
		if (allowed && err != nil) || (!allowed && status.Code(err) != codes.PermissionDenied) {
			t.Errorf("%s: %v", what, err)
		}
	}
	for _, privilege := range []string{"", "monitor", "operate"} {
		if privilege != "" {
			must(pb.NewAdminClient(own).GrantPrivilege(ctx, &pb.PrivilegeRequest{Role: "staff", Privilege: privilege}))
		}
		shards, err := pb.NewClusterClient(peerPort).ListShards(ctx, &pb.ListShardsRequest{})
		if expect(privilege+" lists", err, privilege != ""); strings.Contains(shards.String(), "secret") {
			t.Errorf("%s sees %v", privilege, shards)
		}
		split := &pb.SplitShardRequest{Keys: [][]byte{[]byte("m")}}
		expect(privilege+" splits", errOf(pb.NewAdminClient(peerPort).SplitShard(ctx, split)), privilege == "operate")
		_, err = etcdpb.NewMaintenanceClient(clientPort).Defragment(ctx, &etcdpb.DefragmentRequest{})
		expect(privilege+" defragments", err, privilege == "operate")
		add := &etcdpb.MemberAddRequest{PeerURLs: []string{"https://" + m.cfg.Listen}}
		expect(privilege+" adds a member", errOf(etcdpb.NewClusterClient(clientPort).MemberAdd(ctx, add)), false)
		grant := &pb.PrivilegeRequest{Role: "staff", Privilege: "backup"}
		expect(privilege+" grants", errOf(pb.NewAdminClient(peerPort).GrantPrivilege(ctx, grant)), false)
	}
}
