package rpc

import (
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/concurrencypb"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/api/standbypb"
)

// BetweenNodes reports whether members of `kiloraft etcd` make such a call of each other. claimsNode says that it has
// authn.RoleHeader. A member that cannot use its store asks for the status.
func BetweenNodes(method string, claimsNode bool) bool {
	r := Table[method]
	return r.Has(Nodes|Introduces) || (claimsNode && (r.Has(Carries) || method == pb.Cluster_Status_FullMethodName))
}

// Table has one row for every RPC of a node. An RPC that is not listed is refused. Nobody changes the table.
var Table = map[string]Rule{
	// The handler identifies the user and tells clients from nodes. replica/permit.go checks each command.
	api.OperationsStreamMethod: Clients | WhileFounding | Carries,
	// The target of a relayed connection checks the caller itself, and ends its calls when it loses a right.
	api.RelayMethod: Clients | AnyUser | UnlessInsecure | WhileFounding | Carries,

	pb.Cluster_Info_FullMethodName:             Clients | AnyUser | UnlessInsecure | WithoutCluster | Introduces,
	pb.Cluster_Status_FullMethodName:           Clients | RootUser | Monitor | Backup | UnlessInsecure | WhileFounding,
	pb.Cluster_ListNodes_FullMethodName:        Clients | RootUser | Monitor | Backup | UnlessInsecure | WhileFounding,
	pb.Cluster_ListShards_FullMethodName:       Clients | RootUser | Monitor | Backup | UnlessInsecure | WhileFounding,
	pb.Cluster_ListSettings_FullMethodName:     Clients | RootUser | Monitor | Backup | UnlessInsecure | WhileFounding,
	pb.Cluster_ListLimits_FullMethodName:       Clients | RootUser | Monitor | Backup | UnlessInsecure | WhileFounding,
	pb.Cluster_History_FullMethodName:          Clients | RootUser | Monitor | UnlessInsecure | WhileFounding,
	pb.Cluster_ListOperations_FullMethodName:   Clients | RootUser | Monitor | UnlessInsecure | WhileFounding,
	pb.Cluster_ExplainPlacement_FullMethodName: Clients | RootUser | Monitor | UnlessInsecure | WhileFounding,
	pb.Cluster_ListPins_FullMethodName:         Clients | RootUser | Monitor | Backup | UnlessInsecure | WhileFounding,

	pb.Cluster_InspectKey_FullMethodName: Clients | RootUser | WhileFounding | ShowsKeys,
	pb.Cluster_Usage_FullMethodName:      Clients | AnyUser | WhileFounding | ShowsKeys,
	pb.Cluster_HeatMap_FullMethodName:    Clients | RootUser | Monitor | WhileFounding | ShowsKeys,

	pb.Diagnosis_PlanSplit_FullMethodName: Clients | RootUser | Operate,
	pb.Diagnosis_Callers_FullMethodName:   Clients | RootUser | Monitor | WhileFounding,
	// The handler shows a user the roles that the user has.
	pb.Diagnosis_ListPrivileges_FullMethodName: Clients | AnyUser,

	pb.Diagnosis_Certificates_FullMethodName:  Clients | RootUser | Monitor | WhileFounding,
	pb.Admin_RevokeCertificate_FullMethodName: Admins | RootUser,

	healthpb.Health_Check_FullMethodName: Clients | NoIdentity | WithoutCluster,
	healthpb.Health_List_FullMethodName:  Clients | NoIdentity | WithoutCluster,
	healthpb.Health_Watch_FullMethodName: Clients | NoIdentity,

	pb.Admin_Init_FullMethodName:             Admins | WithoutCluster,
	pb.Admin_ChangeReplicas_FullMethodName:   Admins | Operate,
	pb.Admin_DrainNode_FullMethodName:        Admins | Operate,
	pb.Admin_DecommissionNode_FullMethodName: Admins | Operate,
	pb.Admin_CancelOperation_FullMethodName:  Admins | Operate,
	pb.Admin_TransferLeader_FullMethodName:   Admins | Operate | NeedsNoMeta,
	pb.Admin_SetSetting_FullMethodName:       Admins | Operate,
	pb.Admin_ResetSetting_FullMethodName:     Admins | Operate,
	pb.Admin_SetLimit_FullMethodName:         Admins | Operate,
	pb.Admin_RemoveLimit_FullMethodName:      Admins | Operate,
	pb.Admin_SetPin_FullMethodName:           Admins | Operate,
	pb.Admin_RemovePin_FullMethodName:        Admins | Operate,
	pb.Admin_CheckShard_FullMethodName:       Admins | Operate,
	pb.Admin_SplitShard_FullMethodName:       Admins | Operate,
	pb.Admin_MergeShards_FullMethodName:      Admins | Operate,
	pb.Admin_MergePrefix_FullMethodName:      Admins | Operate,
	pb.Admin_ScatterPrefix_FullMethodName:    Admins | Operate,
	pb.Admin_UnsplitShards_FullMethodName:    Admins | Operate,
	pb.Admin_AdvanceRevision_FullMethodName:  Admins,
	pb.Admin_ScatterShards_FullMethodName:    Admins | Operate,
	pb.Admin_FinalizeUpgrade_FullMethodName:  Admins | Operate,

	pb.Debug_Capture_FullMethodName: Admins | Monitor | WhileFounding,

	pb.Admin_GrantPrivilege_FullMethodName:  Admins | RootUser,
	pb.Admin_RevokePrivilege_FullMethodName: Admins | RootUser,

	// These show the hashes of passwords, and the leases of all users.
	pb.Admin_ExportPolicy_FullMethodName: Admins | RootUser | Backup | Routine,
	pb.Admin_ExportLeases_FullMethodName: Admins | RootUser | Backup | Routine,

	standbypb.Standby_Get_FullMethodName:           Clients | RootUser | Monitor,
	standbypb.Standby_Advance_FullMethodName:       Admins | Routine,
	standbypb.Standby_Switch_FullMethodName:        Admins,
	standbypb.Standby_ReplaceAccess_FullMethodName: Admins,
	standbypb.Standby_Scan_FullMethodName:          Admins | RootUser | Routine,
	standbypb.Standby_ListLeases_FullMethodName:    Admins | RootUser | Routine,

	pb.Admin_GetBackup_FullMethodName:           Admins | Backup | Routine,
	pb.Admin_UpdateBackup_FullMethodName:        Admins | Backup | Routine,
	pb.Admin_StopBackup_FullMethodName:          Admins | Backup,
	pb.Admin_BeginRestore_FullMethodName:        Admins,
	pb.Admin_GetRestore_FullMethodName:          Admins | Backup | Routine,
	pb.Admin_UpdateRestore_FullMethodName:       Admins | Routine,
	pb.Admin_ImportLeases_FullMethodName:        Admins,
	pb.Admin_ImportPolicy_FullMethodName:        Admins,
	pb.Admin_ImportLimits_FullMethodName:        Admins,
	pb.Admin_EndRestore_FullMethodName:          Admins,
	pb.Admin_PutPrefixRestore_FullMethodName:    Admins | Routine,
	pb.Admin_ListPrefixRestores_FullMethodName:  Admins | Routine,
	pb.Admin_RemovePrefixRestore_FullMethodName: Admins,

	etcdpb.KV_Range_FullMethodName:       Clients | AnyUser,
	etcdpb.KV_RangeStream_FullMethodName: Clients | AnyUser,
	etcdpb.KV_Put_FullMethodName:         Clients | AnyUser,
	etcdpb.KV_DeleteRange_FullMethodName: Clients | AnyUser,
	etcdpb.KV_Txn_FullMethodName:         Clients | AnyUser,
	etcdpb.KV_Compact_FullMethodName:     Clients | RootUser,

	// No privilege adds or changes a member: whoever runs a process at its URL gets all data.
	etcdpb.Cluster_MemberList_FullMethodName:    Clients | AnyUser,
	etcdpb.Cluster_MemberAdd_FullMethodName:     Admins | RootUser,
	etcdpb.Cluster_MemberRemove_FullMethodName:  Admins | RootUser | Operate,
	etcdpb.Cluster_MemberUpdate_FullMethodName:  Admins | RootUser,
	etcdpb.Cluster_MemberPromote_FullMethodName: Admins | RootUser,

	etcdpb.Watch_Watch_FullMethodName:           Clients | AnyUser | Lasting,
	etcdpb.Lease_LeaseGrant_FullMethodName:      Clients | AnyUser,
	etcdpb.Lease_LeaseRevoke_FullMethodName:     Clients | AnyUser,
	etcdpb.Lease_LeaseKeepAlive_FullMethodName:  Clients | AnyUser | Lasting,
	etcdpb.Lease_LeaseTimeToLive_FullMethodName: Clients | AnyUser,
	etcdpb.Lease_LeaseLeases_FullMethodName:     Clients | AnyUser,

	concurrencypb.Lock_Lock_FullMethodName:         Clients | AnyUser | Waits,
	concurrencypb.Lock_Unlock_FullMethodName:       Clients | AnyUser,
	concurrencypb.Election_Campaign_FullMethodName: Clients | AnyUser | Waits,
	concurrencypb.Election_Proclaim_FullMethodName: Clients | AnyUser,
	concurrencypb.Election_Leader_FullMethodName:   Clients | AnyUser,
	concurrencypb.Election_Observe_FullMethodName:  Clients | AnyUser | Lasting,
	concurrencypb.Election_Resign_FullMethodName:   Clients | AnyUser,

	etcdpb.Maintenance_Status_FullMethodName:     Clients | AnyUser,
	etcdpb.Maintenance_Alarm_FullMethodName:      Clients | AnyUser,
	etcdpb.Maintenance_Defragment_FullMethodName: Admins | RootUser | Operate | NeedsNoMeta,
	etcdpb.Maintenance_Hash_FullMethodName:       Admins | RootUser,
	etcdpb.Maintenance_HashKV_FullMethodName:     Admins | RootUser,
	etcdpb.Maintenance_Snapshot_FullMethodName:   Admins | RootUser,
	etcdpb.Maintenance_MoveLeader_FullMethodName: Admins | RootUser | Operate,
	etcdpb.Maintenance_Downgrade_FullMethodName:  Admins | RootUser,

	// Changes need an admin: with a client's certificate a caller could make itself root while authentication is off.
	etcdpb.Auth_AuthStatus_FullMethodName:           Clients | NoIdentity,
	etcdpb.Auth_Authenticate_FullMethodName:         Clients | NoIdentity,
	etcdpb.Auth_AuthEnable_FullMethodName:           Admins | RootUser,
	etcdpb.Auth_AuthDisable_FullMethodName:          Admins | RootUser,
	etcdpb.Auth_UserAdd_FullMethodName:              Admins | RootUser,
	etcdpb.Auth_UserGet_FullMethodName:              Clients | AnyUser,
	etcdpb.Auth_UserList_FullMethodName:             Clients | RootUser,
	etcdpb.Auth_UserDelete_FullMethodName:           Admins | RootUser,
	etcdpb.Auth_UserChangePassword_FullMethodName:   Admins | RootUser,
	etcdpb.Auth_UserGrantRole_FullMethodName:        Admins | RootUser,
	etcdpb.Auth_UserRevokeRole_FullMethodName:       Admins | RootUser,
	etcdpb.Auth_RoleAdd_FullMethodName:              Admins | RootUser,
	etcdpb.Auth_RoleGet_FullMethodName:              Clients | AnyUser,
	etcdpb.Auth_RoleList_FullMethodName:             Clients | RootUser,
	etcdpb.Auth_RoleDelete_FullMethodName:           Admins | RootUser,
	etcdpb.Auth_RoleGrantPermission_FullMethodName:  Admins | RootUser,
	etcdpb.Auth_RoleRevokePermission_FullMethodName: Admins | RootUser,

	pb.Peer_Join_FullMethodName:             Nodes | Introduces,
	pb.Peer_NodeReport_FullMethodName:       Nodes,
	pb.Peer_NodeHistory_FullMethodName:      Nodes,
	pb.Peer_ChangeMembership_FullMethodName: Nodes,
	pb.Peer_SplitShard_FullMethodName:       Nodes,
	pb.Peer_TransferShard_FullMethodName:    Nodes,
	pb.Peer_RefreshPolicy_FullMethodName:    Nodes,
	pb.Peer_RefreshLimits_FullMethodName:    Nodes,
	api.PeerSnapshotMethod:                  Nodes,
}
