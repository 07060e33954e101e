package server

import (
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/certs"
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

	// unlessInsecure is added to make an RPC byRole on the insecure port. Anybody may act as a node there anyway, and
	// `kiloraft status` must work without the meta shard.
	unlessInsecure userAccess = 1 << 7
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

// accessTable lists every RPC of a node with who may call it. An RPC that is not listed is refused.
var accessTable = map[string]rule{
	// The handler identifies the user, and each command is checked; see shard/replica/permit.go and rights.go.
	api.OperationsStreamMethod: {clients, byRole},
	// The target of a relayed connection checks the caller itself, and ends its calls when it loses a right.
	api.RelayMethod: {clients, anyUser | unlessInsecure},

	pb.Cluster_Info_FullMethodName:         {clients, anyUser | unlessInsecure},
	pb.Cluster_Status_FullMethodName:       {clients, rootUser | unlessInsecure},
	pb.Cluster_ListNodes_FullMethodName:    {clients, rootUser | unlessInsecure},
	pb.Cluster_ListShards_FullMethodName:   {clients, rootUser | unlessInsecure},
	pb.Cluster_ListSettings_FullMethodName: {clients, rootUser | unlessInsecure},
	// It shows other keys of transactions, and the IDs of operations.
	pb.Cluster_InspectKey_FullMethodName: {clients, rootUser},

	pb.Cluster_ListOperations_FullMethodName:   {clients, rootUser | unlessInsecure},
	pb.Cluster_ExplainPlacement_FullMethodName: {clients, rootUser | unlessInsecure},

	healthpb.Health_Check_FullMethodName: {clients, noIdentity},
	healthpb.Health_List_FullMethodName:  {clients, noIdentity},
	healthpb.Health_Watch_FullMethodName: {clients, noIdentity},

	pb.Admin_Init_FullMethodName:             {admins, byRole},
	pb.Admin_ChangeReplicas_FullMethodName:   {admins, byRole},
	pb.Admin_DrainNode_FullMethodName:        {admins, byRole},
	pb.Admin_DecommissionNode_FullMethodName: {admins, byRole},
	pb.Admin_CancelOperation_FullMethodName:  {admins, byRole},
	pb.Admin_TransferLeader_FullMethodName:   {admins, byRole},
	pb.Admin_SetSetting_FullMethodName:       {admins, byRole},
	pb.Admin_CheckShard_FullMethodName:       {admins, byRole},
	pb.Admin_SplitShard_FullMethodName:       {admins, byRole},
	pb.Admin_AdvanceRevision_FullMethodName:  {admins, byRole},
	pb.Admin_ScatterShards_FullMethodName:    {admins, byRole},
	pb.Admin_FinalizeUpgrade_FullMethodName:  {admins, byRole},

	etcdpb.KV_Range_FullMethodName:       {clients, anyUser},
	etcdpb.KV_RangeStream_FullMethodName: {clients, anyUser},
	etcdpb.KV_Put_FullMethodName:         {clients, anyUser},
	etcdpb.KV_DeleteRange_FullMethodName: {clients, anyUser},
	etcdpb.KV_Txn_FullMethodName:         {clients, anyUser},
	etcdpb.KV_Compact_FullMethodName:     {clients, rootUser},

	etcdpb.Cluster_MemberList_FullMethodName:    {clients, anyUser},
	etcdpb.Cluster_MemberAdd_FullMethodName:     {admins, rootUser},
	etcdpb.Cluster_MemberRemove_FullMethodName:  {admins, rootUser},
	etcdpb.Cluster_MemberUpdate_FullMethodName:  {admins, rootUser},
	etcdpb.Cluster_MemberPromote_FullMethodName: {admins, rootUser},

	etcdpb.Watch_Watch_FullMethodName:           {clients, anyUser},
	etcdpb.Lease_LeaseGrant_FullMethodName:      {clients, anyUser},
	etcdpb.Lease_LeaseRevoke_FullMethodName:     {clients, anyUser},
	etcdpb.Lease_LeaseKeepAlive_FullMethodName:  {clients, anyUser},
	etcdpb.Lease_LeaseTimeToLive_FullMethodName: {clients, anyUser},
	etcdpb.Lease_LeaseLeases_FullMethodName:     {clients, rootUser},

	concurrencypb.Lock_Lock_FullMethodName:         {clients, anyUser},
	concurrencypb.Lock_Unlock_FullMethodName:       {clients, anyUser},
	concurrencypb.Election_Campaign_FullMethodName: {clients, anyUser},
	concurrencypb.Election_Proclaim_FullMethodName: {clients, anyUser},
	concurrencypb.Election_Leader_FullMethodName:   {clients, anyUser},
	concurrencypb.Election_Observe_FullMethodName:  {clients, anyUser},
	concurrencypb.Election_Resign_FullMethodName:   {clients, anyUser},

	etcdpb.Maintenance_Status_FullMethodName:     {clients, anyUser},
	etcdpb.Maintenance_Alarm_FullMethodName:      {clients, anyUser},
	etcdpb.Maintenance_Defragment_FullMethodName: {admins, rootUser},
	etcdpb.Maintenance_Hash_FullMethodName:       {admins, rootUser},
	etcdpb.Maintenance_HashKV_FullMethodName:     {admins, rootUser},
	etcdpb.Maintenance_Snapshot_FullMethodName:   {admins, rootUser},
	etcdpb.Maintenance_MoveLeader_FullMethodName: {admins, rootUser},
	etcdpb.Maintenance_Downgrade_FullMethodName:  {admins, rootUser},

	// A client's certificate cannot change the policy while authentication is off. It could make itself root, and lock the others out.
	etcdpb.Auth_AuthStatus_FullMethodName:           {clients, noIdentity},
	etcdpb.Auth_Authenticate_FullMethodName:         {clients, noIdentity},
	etcdpb.Auth_AuthEnable_FullMethodName:           {admins, rootUser},
	etcdpb.Auth_AuthDisable_FullMethodName:          {admins, rootUser},
	etcdpb.Auth_UserAdd_FullMethodName:              {admins, rootUser},
	etcdpb.Auth_UserGet_FullMethodName:              {clients, anyUser},
	etcdpb.Auth_UserList_FullMethodName:             {clients, rootUser},
	etcdpb.Auth_UserDelete_FullMethodName:           {admins, rootUser},
	etcdpb.Auth_UserChangePassword_FullMethodName:   {admins, rootUser},
	etcdpb.Auth_UserGrantRole_FullMethodName:        {admins, rootUser},
	etcdpb.Auth_UserRevokeRole_FullMethodName:       {admins, rootUser},
	etcdpb.Auth_RoleAdd_FullMethodName:              {admins, rootUser},
	etcdpb.Auth_RoleGet_FullMethodName:              {clients, anyUser},
	etcdpb.Auth_RoleList_FullMethodName:             {clients, rootUser},
	etcdpb.Auth_RoleDelete_FullMethodName:           {admins, rootUser},
	etcdpb.Auth_RoleGrantPermission_FullMethodName:  {admins, rootUser},
	etcdpb.Auth_RoleRevokePermission_FullMethodName: {admins, rootUser},

	pb.KV_Get_FullMethodName:         {clients, anyUser},
	pb.KV_Put_FullMethodName:         {clients, anyUser},
	pb.KV_Delete_FullMethodName:      {clients, anyUser},
	pb.KV_Scan_FullMethodName:        {clients, anyUser},
	pb.KV_Cas_FullMethodName:         {clients, anyUser},
	pb.KV_Batch_FullMethodName:       {clients, anyUser},
	pb.KV_DeleteRange_FullMethodName: {clients, anyUser},
	pb.KV_MultiGet_FullMethodName:    {clients, anyUser},
	pb.KV_MultiPut_FullMethodName:    {clients, anyUser},

	pb.Peer_Join_FullMethodName:             {nodes, byRole},
	pb.Peer_NodeReport_FullMethodName:       {nodes, byRole},
	pb.Peer_ChangeMembership_FullMethodName: {nodes, byRole},
	pb.Peer_SplitShard_FullMethodName:       {nodes, byRole},
	pb.Peer_TransferShard_FullMethodName:    {nodes, byRole},
	pb.Peer_RefreshPolicy_FullMethodName:    {nodes, byRole},
	api.RefusedPeerMethod:                   {nodes, byRole},
	api.PeerSnapshotMethod:                  {nodes, byRole},
}

// protocolTable lists the protocols beside gRPC on the same port, like accessTable.
var protocolTable = map[string]access{api.PeerProtocol: nodes}
