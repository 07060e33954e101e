package server

import (
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/server/etcdapi/concurrencypb"
)

// access says which roles may call an RPC. The zero value is noRole.
type access uint8

const (
	noRole access = iota
	// clients: every role. Nodes are clients of each other for the meta shard's records.
	clients
	// admins alone. Nodes do not need these RPCs, and a compromised node must not be able
	// to change the cluster.
	admins
	// nodes alone: their requests to each other are trusted.
	nodes
)

func (a access) String() string {
	return [...]string{"is open to no role", "needs the role client, admin or node", "needs the role admin (kiloraft cert create-client NAME --admin)", "needs the role node"}[a]
}

func (a access) admits(r certs.Role) bool {
	switch a {
	case clients:
		return r == certs.Client || r == certs.Admin || r == certs.Node
	case admins:
		return r == certs.Admin
	case nodes:
		return r == certs.Node
	}
	return false
}

// accessTable lists every RPC of a node with the roles that may call it. An RPC that is not listed is refused. userTable says what
// holds for users.
var accessTable = map[string]access{
	// The system keyspace and some commands are for nodes; see shard/replica/permit.go.
	api.OperationsStreamMethod: clients,
	// The target of a relayed connection checks the caller itself, and ends its calls when it loses a right.
	api.RelayMethod: clients,

	pb.Cluster_Info_FullMethodName:         clients,
	pb.Cluster_Status_FullMethodName:       clients,
	pb.Cluster_ListNodes_FullMethodName:    clients,
	pb.Cluster_ListShards_FullMethodName:   clients,
	pb.Cluster_ListSettings_FullMethodName: clients,
	pb.Cluster_ListLimits_FullMethodName:   clients,
	pb.Cluster_InspectKey_FullMethodName:   clients,
	pb.Cluster_Usage_FullMethodName:        clients,

	pb.Cluster_History_FullMethodName: clients,
	pb.Cluster_HeatMap_FullMethodName: clients,

	pb.Cluster_ListOperations_FullMethodName:   clients,
	pb.Cluster_ExplainPlacement_FullMethodName: clients,

	healthpb.Health_Check_FullMethodName: clients,
	healthpb.Health_List_FullMethodName:  clients,
	healthpb.Health_Watch_FullMethodName: clients,

	pb.Admin_Init_FullMethodName:             admins,
	pb.Admin_ChangeReplicas_FullMethodName:   admins,
	pb.Admin_DrainNode_FullMethodName:        admins,
	pb.Admin_DecommissionNode_FullMethodName: admins,
	pb.Admin_CancelOperation_FullMethodName:  admins,
	pb.Admin_TransferLeader_FullMethodName:   admins,
	pb.Admin_SetSetting_FullMethodName:       admins,
	pb.Admin_SetLimit_FullMethodName:         admins,
	pb.Admin_RemoveLimit_FullMethodName:      admins,
	pb.Admin_CheckShard_FullMethodName:       admins,
	pb.Admin_SplitShard_FullMethodName:       admins,
	pb.Admin_MergeShards_FullMethodName:      admins,
	pb.Admin_UnsplitShards_FullMethodName:    admins,
	pb.Admin_AdvanceRevision_FullMethodName:  admins,
	pb.Admin_ScatterShards_FullMethodName:    admins,
	pb.Admin_FinalizeUpgrade_FullMethodName:  admins,

	pb.Admin_ExportPolicy_FullMethodName:        admins,
	pb.Admin_ExportLeases_FullMethodName:        admins,
	pb.Admin_GetBackup_FullMethodName:           admins,
	pb.Admin_UpdateBackup_FullMethodName:        admins,
	pb.Admin_StopBackup_FullMethodName:          admins,
	pb.Admin_BeginRestore_FullMethodName:        admins,
	pb.Admin_GetRestore_FullMethodName:          admins,
	pb.Admin_UpdateRestore_FullMethodName:       admins,
	pb.Admin_ImportLeases_FullMethodName:        admins,
	pb.Admin_ImportPolicy_FullMethodName:        admins,
	pb.Admin_ImportLimits_FullMethodName:        admins,
	pb.Admin_EndRestore_FullMethodName:          admins,
	pb.Admin_PutPrefixRestore_FullMethodName:    admins,
	pb.Admin_ListPrefixRestores_FullMethodName:  admins,
	pb.Admin_RemovePrefixRestore_FullMethodName: admins,

	etcdpb.KV_Range_FullMethodName:       clients,
	etcdpb.KV_RangeStream_FullMethodName: clients,
	etcdpb.KV_Put_FullMethodName:         clients,
	etcdpb.KV_DeleteRange_FullMethodName: clients,
	etcdpb.KV_Txn_FullMethodName:         clients,
	etcdpb.KV_Compact_FullMethodName:     clients,

	etcdpb.Cluster_MemberList_FullMethodName:    clients,
	etcdpb.Cluster_MemberAdd_FullMethodName:     admins,
	etcdpb.Cluster_MemberRemove_FullMethodName:  admins,
	etcdpb.Cluster_MemberUpdate_FullMethodName:  admins,
	etcdpb.Cluster_MemberPromote_FullMethodName: admins,

	etcdpb.Watch_Watch_FullMethodName:           clients,
	etcdpb.Lease_LeaseGrant_FullMethodName:      clients,
	etcdpb.Lease_LeaseRevoke_FullMethodName:     clients,
	etcdpb.Lease_LeaseKeepAlive_FullMethodName:  clients,
	etcdpb.Lease_LeaseTimeToLive_FullMethodName: clients,
	etcdpb.Lease_LeaseLeases_FullMethodName:     clients,

	concurrencypb.Lock_Lock_FullMethodName:         clients,
	concurrencypb.Lock_Unlock_FullMethodName:       clients,
	concurrencypb.Election_Campaign_FullMethodName: clients,
	concurrencypb.Election_Proclaim_FullMethodName: clients,
	concurrencypb.Election_Leader_FullMethodName:   clients,
	concurrencypb.Election_Observe_FullMethodName:  clients,
	concurrencypb.Election_Resign_FullMethodName:   clients,

	etcdpb.Maintenance_Status_FullMethodName:     clients,
	etcdpb.Maintenance_Alarm_FullMethodName:      clients,
	etcdpb.Maintenance_Defragment_FullMethodName: admins,
	etcdpb.Maintenance_Hash_FullMethodName:       admins,
	etcdpb.Maintenance_HashKV_FullMethodName:     admins,
	etcdpb.Maintenance_Snapshot_FullMethodName:   admins,
	etcdpb.Maintenance_MoveLeader_FullMethodName: admins,
	etcdpb.Maintenance_Downgrade_FullMethodName:  admins,

	etcdpb.Auth_AuthStatus_FullMethodName:           clients,
	etcdpb.Auth_Authenticate_FullMethodName:         clients,
	etcdpb.Auth_AuthEnable_FullMethodName:           clients,
	etcdpb.Auth_AuthDisable_FullMethodName:          clients,
	etcdpb.Auth_UserAdd_FullMethodName:              clients,
	etcdpb.Auth_UserGet_FullMethodName:              clients,
	etcdpb.Auth_UserList_FullMethodName:             clients,
	etcdpb.Auth_UserDelete_FullMethodName:           clients,
	etcdpb.Auth_UserChangePassword_FullMethodName:   clients,
	etcdpb.Auth_UserGrantRole_FullMethodName:        clients,
	etcdpb.Auth_UserRevokeRole_FullMethodName:       clients,
	etcdpb.Auth_RoleAdd_FullMethodName:              clients,
	etcdpb.Auth_RoleGet_FullMethodName:              clients,
	etcdpb.Auth_RoleList_FullMethodName:             clients,
	etcdpb.Auth_RoleDelete_FullMethodName:           clients,
	etcdpb.Auth_RoleGrantPermission_FullMethodName:  clients,
	etcdpb.Auth_RoleRevokePermission_FullMethodName: clients,

	pb.KV_Get_FullMethodName:         clients,
	pb.KV_Put_FullMethodName:         clients,
	pb.KV_Delete_FullMethodName:      clients,
	pb.KV_Scan_FullMethodName:        clients,
	pb.KV_Cas_FullMethodName:         clients,
	pb.KV_Batch_FullMethodName:       clients,
	pb.KV_DeleteRange_FullMethodName: clients,
	pb.KV_MultiGet_FullMethodName:    clients,
	pb.KV_MultiPut_FullMethodName:    clients,

	pb.Peer_Join_FullMethodName:             nodes,
	pb.Peer_NodeReport_FullMethodName:       nodes,
	pb.Peer_NodeHistory_FullMethodName:      nodes,
	pb.Peer_ChangeMembership_FullMethodName: nodes,
	pb.Peer_SplitShard_FullMethodName:       nodes,
	pb.Peer_TransferShard_FullMethodName:    nodes,
	pb.Peer_RefreshPolicy_FullMethodName:    nodes,
	pb.Peer_RefreshLimits_FullMethodName:    nodes,
	api.RefusedPeerMethod:                   nodes,
	api.PeerSnapshotMethod:                  nodes,
}

// protocolTable lists the protocols beside gRPC on the same port, like accessTable.
var protocolTable = map[string]access{api.PeerProtocol: nodes}
