package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"slices"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/server/etcdapi"
	"github.com/kiloraft/kiloraft/server/etcdapi/concurrencypb"
	"github.com/kiloraft/kiloraft/shard"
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

// accessTable lists every RPC of a node with the roles that may call it. An RPC that is not
// listed is refused.
var accessTable = map[string]access{
	// The system keyspace and some commands are for nodes; see shard/replica/permit.go.
	api.OperationsStreamMethod: clients,
	// The target of a relayed connection checks the caller's role itself.
	api.RelayMethod: clients,

	pb.Cluster_Info_FullMethodName:         clients,
	pb.Cluster_Status_FullMethodName:       clients,
	pb.Cluster_ListNodes_FullMethodName:    clients,
	pb.Cluster_ListShards_FullMethodName:   clients,
	pb.Cluster_ListSettings_FullMethodName: clients,
	pb.Cluster_InspectKey_FullMethodName:   clients,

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
	pb.Admin_CheckShard_FullMethodName:       admins,
	pb.Admin_SplitShard_FullMethodName:       admins,
	pb.Admin_AdvanceRevision_FullMethodName:  admins,
	pb.Admin_ScatterShards_FullMethodName:    admins,
	pb.Admin_FinalizeUpgrade_FullMethodName:  admins,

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
	pb.Peer_ChangeMembership_FullMethodName: nodes,
	pb.Peer_SplitShard_FullMethodName:       nodes,
	pb.Peer_TransferShard_FullMethodName:    nodes,
	pb.Peer_RefreshPolicy_FullMethodName:    nodes,
	api.RefusedPeerMethod:                   nodes,
	api.PeerSnapshotMethod:                  nodes,
}

// protocolTable lists the protocols beside gRPC on the same port, like accessTable.
var protocolTable = map[string]access{api.PeerProtocol: nodes}

// gate checks callers against accessTable. On a plaintext port, which is on loopback, every
// caller has every role.
type gate struct {
	secure   bool
	refusals *certs.Refusals
}

// clientRequestBytesMax bounds a request to the node's own services that clients may send. The largest one has a key.
const clientRequestBytesMax = 64 << 10

// control returns the registrar for the protobuf services of the node itself. It asks the gate before a request is read, and
// counts requests and responses against a budget. intercept is called around each unary handler.
func (g *gate) control(rpc *grpc.Server, intercept grpc.UnaryServerInterceptor) *etcdapi.Control {
	return etcdapi.NewControl(rpc, etcdapi.ControlConfig{
		Admit: g.admit, Intercept: intercept,
		Privileged: func(ctx context.Context) bool {
			caller, _ := certs.CallerFromContext(ctx)
			return caller.Identity.Role == certs.Node || caller.Identity.Role == certs.Admin
		},
		RequestBytesMax: func(method string) int {
			if accessTable[method] == clients {
				return clientRequestBytesMax
			}
			return api.PeerFrameBytesMax
		},
	})
}

// options installs the gate as the first interceptor of a server. A unary interceptor runs after its request was decoded, so it
// only stands behind a service that was registered without control by mistake.
func (g *gate) options() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, q any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
			if err := g.admit(ctx, info.FullMethod); err != nil {
				return nil, api.Status(err)
			}
			return serve(ctx, q)
		}),
		grpc.ChainStreamInterceptor(func(server any, s grpc.ServerStream, info *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
			if err := g.admit(s.Context(), info.FullMethod); err != nil {
				return api.Status(err)
			}
			if accessTable[info.FullMethod] == nodes || info.FullMethod == api.OperationsStreamMethod && fromNode(s.Context()) {
				expectNode(s.Context())
			}
			return serve(server, s)
		}),
	}
}

// admit returns nil, or a shard.DeniedError.
func (g *gate) admit(ctx context.Context, method string) error {
	need := accessTable[method]
	if !g.secure && need != noRole {
		return nil
	}
	caller, shown := certs.CallerFromContext(ctx)
	if shown && need.admits(caller.Identity.Role) {
		return nil
	}
	var from net.Addr
	if p, ok := peer.FromContext(ctx); ok {
		from = p.Addr
	}
	return g.refuse(from, caller, shown, method, need)
}

// admitConn is admit for a connection that speaks another protocol than gRPC.
func (g *gate) admitConn(conn net.Conn, protocol string) error {
	need := protocolTable[protocol]
	if !g.secure && need != noRole {
		return nil
	}
	var caller certs.Info
	shown := false
	if secure, ok := conn.(*tls.Conn); ok {
		state := secure.ConnectionState()
		caller, shown = certs.CallerFromTLS(&state)
	}
	if shown && need.admits(caller.Identity.Role) {
		return nil
	}
	return g.refuse(conn.RemoteAddr(), caller, shown, protocol, need)
}

// refuse logs a refusal and returns it as an error. shown: the caller has a certificate.
func (g *gate) refuse(from net.Addr, caller certs.Info, shown bool, what string, need access) error {
	whose := "no certificate was shown"
	if shown {
		whose = fmt.Sprintf("the certificate is of %v", caller.Identity)
	}
	if shown && caller.Identity.Role == certs.NoRole {
		whose += "; a client needs one " + certs.RoleHint(certs.Client, certs.Admin)
	}
	err := &shard.DeniedError{Reason: fmt.Sprintf("%s %v; %s", what, need, whose)}
	g.refusals.Record(from, err.Reason)
	return err
}

// checkTable panics unless the table lists exactly the RPCs of a server. A new RPC needs a
// decision about who may call it.
func (g *gate) checkTable(rpc *grpc.Server) {
	stale := maps.Clone(accessTable)
	for service, info := range rpc.GetServiceInfo() {
		for _, m := range info.Methods {
			method := "/" + service + "/" + m.Name
			if accessTable[method] == noRole {
				panic("the access table does not list " + method)
			}
			delete(stale, method)
		}
	}
	if len(stale) > 0 {
		panic(fmt.Sprint("the access table lists RPCs that do not exist: ", slices.Sorted(maps.Keys(stale))))
	}
}
