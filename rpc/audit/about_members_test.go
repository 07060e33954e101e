package audit

import (
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Tools for JSON round a number of 64 bits, which would lose the node in its lowest ones.
func TestMemberIsNamedByItsNode(t *testing.T) {
	const id, hex = 0x110203040000000a, "110203040000000a"
	for request, want := range map[any]about{
		&etcdpb.MemberRemoveRequest{ID: id}:     {Node: 10, Member: hex},
		&etcdpb.MemberPromoteRequest{ID: id}:    {Node: 10, Member: hex},
		&etcdpb.MemberUpdateRequest{ID: id}:     {Node: 10, Member: hex},
		&etcdpb.MoveLeaderRequest{TargetID: id}: {TargetNode: 10, Member: hex},
		&etcdpb.MemberRemoveRequest{ID: 10}:     {Node: 10},
	} {
		if got := (&Event{Kind: Change, Request: request}).about(); got != want {
			t.Errorf("%v: %+v", request, got)
		}
	}
}
