package takeover

// The tail is the log's requests after the applied index. etcd 3.4 saves that index only with a change of keys, so it
// leaves one even after SIGTERM: failed transactions, deletes of nothing, and leases and users that the database has.
//
// The database has exactly the keys of its applied index. So each request is evaluated against them, until the first
// one that would change anything. That and all later ones count as writes, and so does any in doubt.

import (
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
)

// decodeWrite returns a request if it may change keys, leases or users, or nil. Those of the API v2 have no header.
func decodeWrite(request []byte) *etcdpb.InternalRaftRequest {
	q := &etcdpb.InternalRaftRequest{}
	if proto.Unmarshal(request, q) != nil || q.Header == nil {
		return nil
	}
	if operationOf(q) != nil || q.LeaseGrant != nil || q.LeaseRevoke != nil ||
		q.AuthEnable != nil || q.AuthDisable != nil || q.AuthUserAdd != nil || q.AuthUserDelete != nil ||
		q.AuthUserChangePassword != nil || q.AuthUserGrantRole != nil || q.AuthUserRevokeRole != nil ||
		q.AuthRoleAdd != nil || q.AuthRoleGrantPermission != nil || q.AuthRoleRevokePermission != nil ||
		q.AuthRoleDelete != nil {
		return q
	}
	return nil
}

// operationOf returns nil unless a request, which may be nil, is about keys.
func operationOf(q *etcdpb.InternalRaftRequest) *etcdpb.RequestOp {
	switch {
	case q.GetPut() != nil:
		return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: q.Put}}
	case q.GetDeleteRange() != nil:
		return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestDeleteRange{RequestDeleteRange: q.DeleteRange}}
	case q.GetTxn() != nil:
		return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestTxn{RequestTxn: q.Txn}}
	}
	return nil
}

// tail evaluates requests against a database.
type tail struct {
	leases map[int64]int64
	auth   etcdsnapshot.Auth

	compares compares
	granted  map[int64]uint64 // the leases that the database lacks, with the indexes of their grants
}

// evaluate returns the fields Applied and LastWrite of member.EtcdState. The first passes the committed requests whose
// effect the database has. So a member that lacks a lease is behind one that has it.
func (t *tail) evaluate(w *wal, keys keySource) (applied, lastWrite uint64, err error) {
	t.compares, t.granted = compares{}, map[int64]uint64{}
	for _, e := range w.requests {
		t.compares.collect(operationOf(decodeWrite(e.data)))
	}
	if err := t.compares.evaluate(keys); err != nil {
		return 0, 0, err
	}
	harmless := w.requests
	for i, e := range w.requests {
		if w.missing > w.applied || t.changes(e, e.index <= w.committed) {
			harmless = harmless[:i]
			break
		}
	}
	for _, index := range t.granted {
		harmless = before(harmless, index)
	}
	if len(harmless) < len(w.requests) {
		lastWrite = lastIndex(w.requests)
	}
	return max(w.applied, lastIndex(before(harmless, w.committed+1))), lastWrite, nil
}

func lastIndex(entries []logEntry) uint64 {
	if len(entries) == 0 {
		return 0
	}
	return entries[len(entries)-1].index
}

// changes reports whether an entry may change the database. It notes a missing lease, which a later entry may revoke.
func (t *tail) changes(e logEntry, committed bool) bool {
	switch q := decodeWrite(e.data); {
	case operationOf(q) != nil:
		return t.changesKeys(operationOf(q), q.Header.Username)
	case q == nil || !committed: // Applied cannot pass it, so a member without its effect might found
		return true
	case q.LeaseGrant != nil:
		if !t.hasLease(q.LeaseGrant.ID) {
			t.granted[q.LeaseGrant.ID] = e.index
		}
		return false
	case q.LeaseRevoke != nil:
		delete(t.granted, q.LeaseRevoke.ID)
		return t.hasLease(q.LeaseRevoke.ID)
	default:
		return t.changesUsers(q)
	}
}

func (t *tail) hasLease(id int64) bool { return t.leases[id] != 0 || t.granted[id] != 0 }

func (t *tail) changesKeys(op *etcdpb.RequestOp, user string) bool {
	if put := op.GetRequestPut(); put != nil {
		lacksKey := (put.IgnoreValue || put.IgnoreLease) && !t.compares.fails(absence(put.Key, nil))
		return !lacksKey && (put.Lease == 0 || t.hasLease(put.Lease)) && t.mayWrite(user, put.Key)
	}
	if del := op.GetRequestDeleteRange(); del != nil {
		return t.compares.fails(absence(del.Key, del.RangeEnd)) && t.mayWrite(user, del.Key)
	}
	txn := op.GetRequestTxn() // nil for a read
	branch := txn.GetSuccess()
	if slices.ContainsFunc(txn.GetCompare(), t.compares.fails) {
		branch = txn.GetFailure()
	}
	return slices.ContainsFunc(branch, func(op *etcdpb.RequestOp) bool { return t.changesKeys(op, user) })
}

func (t *tail) mayWrite(user string, key []byte) bool {
	permits := func(p *authpb.Permission) bool {
		return p.PermType != authpb.Permission_READ && inRange(key, p.Key, p.RangeEnd)
	}
	return !t.auth.Enabled || slices.ContainsFunc(named(t.auth.Users, user).GetRoles(), func(role string) bool {
		return role == "root" || slices.ContainsFunc(named(t.auth.Roles, role).GetKeyPermission(), permits)
	})
}

// changesUsers knows the requests that a script repeats, and that etcd then refuses or ignores.
func (t *tail) changesUsers(q *etcdpb.InternalRaftRequest) bool {
	switch users, roles := t.auth.Users, t.auth.Roles; {
	case q.AuthEnable != nil:
		return !t.auth.Enabled
	case q.AuthDisable != nil:
		return t.auth.Enabled
	case q.AuthUserAdd != nil:
		return named(users, q.AuthUserAdd.Name) == nil
	case q.AuthUserDelete != nil:
		return named(users, q.AuthUserDelete.Name) != nil
	case q.AuthRoleAdd != nil:
		return named(roles, q.AuthRoleAdd.Name) == nil
	case q.AuthRoleDelete != nil:
		return named(roles, q.AuthRoleDelete.Role) != nil
	case q.AuthUserGrantRole != nil:
		return !slices.Contains(named(users, q.AuthUserGrantRole.User).GetRoles(), q.AuthUserGrantRole.Role)
	case q.AuthUserRevokeRole != nil:
		return slices.Contains(named(users, q.AuthUserRevokeRole.Name).GetRoles(), q.AuthUserRevokeRole.Role)
	}
	return true
}

// named returns a user or a role, or nil.
func named[T interface{ GetName() []byte }](all []T, name string) (found T) {
	if i := slices.IndexFunc(all, func(x T) bool { return string(x.GetName()) == name }); i >= 0 {
		return all[i]
	}
	return found
}
