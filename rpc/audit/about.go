package audit

import (
	"crypto/x509"
	"errors"
	"fmt"
	"strings"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/pins"
)

// About is what an event concerns, for a caller that has no request to show.
type About struct {
	// User must be the name of an existing user. Any other may be a password that was typed into the wrong field.
	User string
	// Key and RangeEnd are keys of users, in etcd's notation.
	Key, RangeEnd []byte
	Revision      uint64
}

type about struct {
	User       string `json:"user,omitempty"`
	Role       string `json:"role,omitempty"`
	Access     string `json:"access,omitempty"`
	Privilege  string `json:"privilege,omitempty"`
	Key        string `json:"key,omitempty"`
	RangeEnd   string `json:"range_end,omitempty"`
	Keys       int    `json:"keys,omitempty"` // of a split, if there are more than Key
	Shard      uint64 `json:"shard,omitempty"`
	Shards     uint32 `json:"shards,omitempty"`
	Node       uint64 `json:"node,omitempty"`
	SourceNode uint64 `json:"source_node,omitempty"`
	TargetNode uint64 `json:"target_node,omitempty"`
	Member     string `json:"member,omitempty"` // as etcdctl prints it, unless it is the node's ID
	Operation  uint64 `json:"operation,omitempty"`
	Revision   uint64 `json:"revision,omitempty"`
	Setting    string `json:"setting,omitempty"`
	SetTo      string `json:"set_to,omitempty"`
	Prefix     string `json:"prefix,omitempty"`   // of a limit, a merge or a scatter
	Limits     int    `json:"limits,omitempty"`   // that a restore has imported
	Location   string `json:"location,omitempty"` // of a backup
	Source     string `json:"source,omitempty"`   // of a restore
	Name       string `json:"name,omitempty"`     // of revoked certificates
	Serial     string `json:"serial,omitempty"`
	Undo       bool   `json:"undo,omitempty"`
	DryRun     bool   `json:"dry_run,omitempty"`
}

func (e *Event) about() about {
	a := about{User: text(e.About.User), Key: text(e.About.Key), RangeEnd: text(e.About.RangeEnd), Revision: e.About.Revision}
	a.takeKeys(e.Request)
	a.takeCluster(e.Request)
	if e.Kind == Refusal {
		return a // nobody has checked the names in the request
	}
	a.takePolicy(e.Request)
	a.takeMember(e.Request)
	a.takeLimit(e.Request)
	a.takeRevocation(e.Request)
	if errors.Is(e.Err, rpctypes.ErrGRPCUserNotFound) {
		a.User = "" // as in `user passwd NAME:PASSWORD`
	}
	if q, ok := e.Request.(*pb.SetSettingRequest); ok && e.Err == nil {
		a.SetTo = text(q.Value)
	}
	return a
}

// takePolicy takes the names and ranges of a request that changes users or roles.
func (a *about) takePolicy(request any) {
	switch q := request.(type) {
	case *etcdpb.AuthUserAddRequest:
		a.User = text(q.Name)
	case *etcdpb.AuthUserDeleteRequest:
		a.User = text(q.Name)
	case *etcdpb.AuthUserChangePasswordRequest:
		a.User = text(q.Name)
	case *etcdpb.AuthUserGrantRoleRequest:
		a.User, a.Role = text(q.User), text(q.Role)
	case *etcdpb.AuthUserRevokeRoleRequest:
		a.User, a.Role = text(q.Name), text(q.Role)
	case *etcdpb.AuthRoleAddRequest:
		a.Role = text(q.Name)
	case *etcdpb.AuthRoleDeleteRequest:
		a.Role = text(q.Role)
	case *etcdpb.AuthRoleGrantPermissionRequest:
		a.Role, a.Access = text(q.Name), strings.ToLower(q.Perm.GetPermType().String())
		a.Key, a.RangeEnd = text(q.Perm.GetKey()), text(q.Perm.GetRangeEnd())
	case *etcdpb.AuthRoleRevokePermissionRequest:
		a.Role = text(q.Role) // takeKeys has the range
	case *pb.PrivilegeRequest:
		a.Role, a.Privilege = text(q.Role), text(q.Privilege)
	}
}

// takeMember takes the member and the peer URLs of one of etcd's calls that change members.
func (a *about) takeMember(request any) {
	switch q := request.(type) {
	case *etcdpb.MemberAddRequest:
		a.SetTo = text(strings.Join(q.PeerURLs, ","))
	case *etcdpb.MemberUpdateRequest:
		a.Node, a.SetTo = a.takeMemberID(q.ID), text(strings.Join(q.PeerURLs, ","))
	case *etcdpb.MemberPromoteRequest:
		a.Node = a.takeMemberID(q.ID)
	case *etcdpb.MemberRemoveRequest:
		a.Node = a.takeMemberID(q.ID)
	case *etcdpb.MoveLeaderRequest:
		a.TargetNode = a.takeMemberID(q.TargetID)
	}
}

// takeMemberID returns the node ID, which is the low half of a member ID (package clusterid).
func (a *about) takeMemberID(id uint64) (node uint64) {
	if node = uint64(uint32(id)); node != id {
		a.Member = fmt.Sprintf("%x", id)
	}
	return node
}

// takeLimit takes the target of a request about a limit or a pin, and the bounds or nodes that it names.
func (a *about) takeLimit(request any) {
	switch q := request.(type) {
	case *pb.SetLimitRequest:
		var bounds []string
		for i, bound := range []*uint64{q.Keys, q.Bytes, q.Rate} {
			if bound != nil {
				bounds = append(bounds, fmt.Sprintf("%s=%d", [...]string{"keys", "bytes", "rate"}[i], *bound))
			}
		}
		a.Prefix, a.User, a.SetTo = text(q.Prefix), text(q.User), strings.Join(bounds, " ")
	case *pb.RemoveLimitRequest:
		a.Prefix, a.User = text(q.Prefix), text(q.User)
	case *pb.SetPinRequest:
		pin := pins.FromProto(q.Pin)
		a.Prefix, a.SetTo = text(pin.Prefix), text(pin.Where())
	case *pb.RemovePinRequest:
		a.Prefix = text(q.Prefix)
	case *pb.ImportLimitsRequest:
		a.Limits = len(q.Limits)
	}
}

// takeRevocation takes the certificates that a request revokes.
func (a *about) takeRevocation(request any) {
	q, ok := request.(*pb.RevokeCertificateRequest)
	if !ok {
		return
	}
	a.Name, a.Serial, a.Undo = text(q.Name), text(q.Serial), q.Undo
	if c, err := x509.ParseCertificate(q.Certificate); err == nil {
		a.Name, a.Serial = text(c.Subject.CommonName), text(c.SerialNumber.Text(16))
	}
}

// takeKeys takes the key or range of a request that has one.
func (a *about) takeKeys(request any) {
	if q, ok := request.(*etcdpb.WatchRequest); ok {
		request = q.GetCreateRequest()
	}
	if q, ok := request.(interface{ GetKey() []byte }); ok {
		a.Key = text(q.GetKey())
	}
	if q, ok := request.(interface{ GetRangeEnd() []byte }); ok {
		a.RangeEnd = text(q.GetRangeEnd())
	}
}

// takeCluster takes the nodes, shards and settings of a request to the Admin service, and of etcd's administrative calls.
func (a *about) takeCluster(request any) {
	if q, ok := request.(interface{ GetDryRun() bool }); ok {
		a.DryRun = q.GetDryRun()
	}
	if q, ok := request.(interface{ GetShard() uint64 }); ok {
		a.Shard = q.GetShard()
	}
	switch q := request.(type) {
	case *pb.InitRequest:
		a.Shards = q.Shards
	case *pb.ChangeReplicasRequest:
		a.SourceNode, a.TargetNode = q.SourceNode, q.TargetNode
	case *pb.TransferLeaderRequest:
		a.TargetNode = q.TargetNode
	case *pb.DrainNodeRequest:
		a.Node, a.Undo = q.Node, q.Undo
	case *pb.DecommissionNodeRequest:
		a.Node = q.Node
	case *pb.CancelOperationRequest:
		a.Operation = q.Id
	case *pb.SetSettingRequest:
		a.Setting = text(q.Name)
	case *pb.ResetSettingRequest:
		a.Setting = text(q.Name)
	case *pb.AdvanceRevisionRequest:
		a.Revision = q.Revision
	case *pb.BeginRestoreRequest:
		a.Source, a.Revision = text(q.Description), q.Revision
	case *pb.PutPrefixRestoreRequest:
		a.Source, a.Key = text(q.Restore.GetDescription()), text(q.Restore.GetTarget())
	case *pb.RemovePrefixRestoreRequest:
		a.Key = text(q.Target)
	case *pb.UpdateBackupRequest:
		a.Location = text(q.Backup.GetLocation())
	case *pb.SplitShardRequest:
		a.takeBorders(q.Keys)
	case *pb.UnsplitShardsRequest:
		a.takeBorders(q.Keys)
	case *pb.PrefixRequest:
		a.Prefix = text(q.Prefix)
	case *pb.MergeShardsRequest:
		a.Key = text(q.Key)
	case *etcdpb.CompactionRequest:
		a.Revision = uint64(max(q.Revision, 0))
	}
}

// takeBorders takes the first of the keys at which shards start, and their number.
func (a *about) takeBorders(keys [][]byte) {
	if len(keys) > 0 {
		a.Key = text(keys[0])
	}
	if len(keys) > 1 {
		a.Keys = len(keys)
	}
}
