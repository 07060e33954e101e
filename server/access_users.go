package server

import (
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/server/etcdapi/concurrencypb"
)

// rule says who may call an RPC; gate.go applies it. The zero value admits nobody.
type rule struct {
	// roles decides for callers that are no users: admins, nodes, and everybody while authentication is off. It concerns the cluster
	// port with certificates. On other ports such callers are root.
	roles access
	// users decides for the others.
	users userAccess
}

// userAccess says which users may call an RPC while authentication is on. The handler checks the keys.
type userAccess uint8

const (
	// byRole: the role decides alone. Tokens are ignored, the node's copy of the policy may be stale, and no etcd port admits a caller.
	byRole userAccess = iota
	// noIdentity: callers need no identity, and their tokens are ignored. etcd's client sends an expired one along when it logs in.
	noIdentity
	anyUser
	// rootUser: users with the role root.
	rootUser
	// rootOrAdmin is rootUser, but a caller that is no user must be an admin. With a client's certificate it could make itself root
	// while authentication is off, and lock the others out.
	rootOrAdmin

	// unlessInsecure is added to make an RPC byRole on the insecure port. Anybody may act as a node there anyway, and
	// `kiloraft status` must work without the meta shard.
	unlessInsecure userAccess = 1 << 7
)

// ruleOf returns the rule of an RPC.
func ruleOf(method string) rule {
	r := rule{roles: accessTable[method], users: userTable[method]}
	if r.users == rootOrAdmin {
		return rule{admins, rootUser}
	}
	return r
}

// userTable lists every RPC that the role client may call, and those of admins that root may call, too. Others are byRole.
var userTable = map[string]userAccess{
	api.OperationsStreamMethod: byRole, // the handler identifies the user, and shard/replica/rights.go checks each command
	api.RelayMethod:            anyUser | unlessInsecure,

	pb.Cluster_Info_FullMethodName:             anyUser | unlessInsecure,
	pb.Cluster_Status_FullMethodName:           rootUser | unlessInsecure,
	pb.Cluster_ListNodes_FullMethodName:        rootUser | unlessInsecure,
	pb.Cluster_ListShards_FullMethodName:       rootUser | unlessInsecure,
	pb.Cluster_ListSettings_FullMethodName:     rootUser | unlessInsecure,
	pb.Cluster_ListLimits_FullMethodName:       rootUser | unlessInsecure,
	pb.Cluster_InspectKey_FullMethodName:       rootUser, // it shows other keys of transactions, and the IDs of operations
	pb.Cluster_Usage_FullMethodName:            anyUser,  // it shows parts of keys
	pb.Cluster_ListOperations_FullMethodName:   rootUser | unlessInsecure,
	pb.Cluster_ExplainPlacement_FullMethodName: rootUser | unlessInsecure,

	pb.Cluster_History_FullMethodName: rootUser | unlessInsecure,
	pb.Cluster_HeatMap_FullMethodName: rootUser, // it shows keys

	pb.Admin_ExportPolicy_FullMethodName: rootOrAdmin, // it shows the hashes of passwords
	pb.Admin_ExportLeases_FullMethodName: rootOrAdmin, // it shows the leases of all users, and their names

	healthpb.Health_Check_FullMethodName: noIdentity,
	healthpb.Health_List_FullMethodName:  noIdentity,
	healthpb.Health_Watch_FullMethodName: noIdentity,

	etcdpb.KV_Range_FullMethodName:       anyUser,
	etcdpb.KV_RangeStream_FullMethodName: anyUser,
	etcdpb.KV_Put_FullMethodName:         anyUser,
	etcdpb.KV_DeleteRange_FullMethodName: anyUser,
	etcdpb.KV_Txn_FullMethodName:         anyUser,
	etcdpb.KV_Compact_FullMethodName:     rootUser,

	etcdpb.Cluster_MemberList_FullMethodName:    anyUser,
	etcdpb.Cluster_MemberAdd_FullMethodName:     rootUser,
	etcdpb.Cluster_MemberRemove_FullMethodName:  rootUser,
	etcdpb.Cluster_MemberUpdate_FullMethodName:  rootUser,
	etcdpb.Cluster_MemberPromote_FullMethodName: rootUser,

	etcdpb.Watch_Watch_FullMethodName: anyUser,

	etcdpb.Lease_LeaseGrant_FullMethodName:      anyUser,
	etcdpb.Lease_LeaseRevoke_FullMethodName:     anyUser,
	etcdpb.Lease_LeaseKeepAlive_FullMethodName:  anyUser,
	etcdpb.Lease_LeaseTimeToLive_FullMethodName: anyUser,
	etcdpb.Lease_LeaseLeases_FullMethodName:     rootUser,

	concurrencypb.Lock_Lock_FullMethodName:   anyUser,
	concurrencypb.Lock_Unlock_FullMethodName: anyUser,

	concurrencypb.Election_Campaign_FullMethodName: anyUser,
	concurrencypb.Election_Proclaim_FullMethodName: anyUser,
	concurrencypb.Election_Leader_FullMethodName:   anyUser,
	concurrencypb.Election_Observe_FullMethodName:  anyUser,
	concurrencypb.Election_Resign_FullMethodName:   anyUser,

	etcdpb.Maintenance_Status_FullMethodName:     anyUser,
	etcdpb.Maintenance_Alarm_FullMethodName:      anyUser,
	etcdpb.Maintenance_Defragment_FullMethodName: rootUser,
	etcdpb.Maintenance_Hash_FullMethodName:       rootUser,
	etcdpb.Maintenance_HashKV_FullMethodName:     rootUser,
	etcdpb.Maintenance_Snapshot_FullMethodName:   rootUser,
	etcdpb.Maintenance_MoveLeader_FullMethodName: rootUser,
	etcdpb.Maintenance_Downgrade_FullMethodName:  rootUser,

	etcdpb.Auth_AuthStatus_FullMethodName:           noIdentity,
	etcdpb.Auth_Authenticate_FullMethodName:         noIdentity,
	etcdpb.Auth_AuthEnable_FullMethodName:           rootOrAdmin,
	etcdpb.Auth_AuthDisable_FullMethodName:          rootOrAdmin,
	etcdpb.Auth_UserAdd_FullMethodName:              rootOrAdmin,
	etcdpb.Auth_UserGet_FullMethodName:              anyUser,
	etcdpb.Auth_UserList_FullMethodName:             rootUser,
	etcdpb.Auth_UserDelete_FullMethodName:           rootOrAdmin,
	etcdpb.Auth_UserChangePassword_FullMethodName:   rootOrAdmin,
	etcdpb.Auth_UserGrantRole_FullMethodName:        rootOrAdmin,
	etcdpb.Auth_UserRevokeRole_FullMethodName:       rootOrAdmin,
	etcdpb.Auth_RoleAdd_FullMethodName:              rootOrAdmin,
	etcdpb.Auth_RoleGet_FullMethodName:              anyUser,
	etcdpb.Auth_RoleList_FullMethodName:             rootUser,
	etcdpb.Auth_RoleDelete_FullMethodName:           rootOrAdmin,
	etcdpb.Auth_RoleGrantPermission_FullMethodName:  rootOrAdmin,
	etcdpb.Auth_RoleRevokePermission_FullMethodName: rootOrAdmin,

	pb.KV_Get_FullMethodName:         anyUser,
	pb.KV_Put_FullMethodName:         anyUser,
	pb.KV_Delete_FullMethodName:      anyUser,
	pb.KV_Scan_FullMethodName:        anyUser,
	pb.KV_Cas_FullMethodName:         anyUser,
	pb.KV_Batch_FullMethodName:       anyUser,
	pb.KV_DeleteRange_FullMethodName: anyUser,
	pb.KV_MultiGet_FullMethodName:    anyUser,
	pb.KV_MultiPut_FullMethodName:    anyUser,
}
