package rpc

import (
	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/network/certs"
)

// Rule says who may call an RPC, and how the node treats its calls. The zero value admits nobody.
type Rule uint32

const (
	// A rule has one role. It decides for callers that are no users: admins, nodes, and everybody while authentication
	// is off. It concerns the cluster port with certificates. On other ports such callers are root.

	Clients Rule = 1 << iota // every role; nodes are clients of each other for the meta shard's records
	Admins                   // not nodes: a compromised node must not be able to change the cluster
	Nodes                    // their requests to each other are trusted

	// A rule has at most one kind of user; the handler checks the keys. Without one the role decides alone. Tokens are
	// ignored then, the node's copy of the policy may be stale, and no etcd port admits a caller.

	NoIdentity // anybody; tokens are ignored, because etcd's client sends an expired one along when it logs in
	AnyUser
	RootUser // a user with the role root
	// UnlessInsecure lets the role decide alone on the insecure port. Anybody may act as a node there anyway, and
	// `kiloraft status` must work without the meta shard.
	UnlessInsecure

	// A rule may name privileges. A user who has one of them passes it in place of root and of an admin, and root has
	// them all. Only unary methods may have them, because the gate filters the response (package redact).

	Monitor
	Operate
	Backup

	WhileFounding  // a new cluster serves it before it is replicated, as it does with Nodes and NoIdentity
	WithoutCluster // a node with an empty store serves it; this includes WhileFounding
	Introduces     // members that share a secret serve it to callers without a certificate
	Waits          // a unary method that waits for other clients
	Lasting        // a stream of etcd's API that stays open as long as its client likes
	Carries        // a stream that carries the operations of clients or of nodes; an orderly stop waits for it
	Routine        // a method of the service Admin that a backup or a restore repeats all the time
	ShowsKeys      // its response has keys or parts of them, although it is served WhileFounding
	NeedsNoMeta    // an admin's change that works without the meta shard, and may help it to a quorum

	// Users is all kinds of users.
	Users = NoIdentity | AnyUser | RootUser
	// Roles is all roles.
	Roles = Clients | Admins | Nodes
)

// Has reports whether the rule has any of some flags.
func (r Rule) Has(flags Rule) bool { return r&flags != 0 }

// Privileges returns those of which a user needs one.
func (r Rule) Privileges() (privileges auth.Privileges) {
	if r.Has(Monitor) {
		privileges |= auth.Monitor
	}
	if r.Has(Operate) {
		privileges |= auth.Operate
	}
	if r.Has(Backup) {
		privileges |= auth.Backup
	}
	return privileges
}

// AdmitsUser reports whether the rights of a user suffice.
func (r Rule) AdmitsUser(rights *auth.Rights) bool {
	return r.Has(AnyUser) || rights.IsRoot() || rights.HasPrivilege(r.Privileges())
}

// Admits reports whether the rule's role includes that of a certificate.
func (r Rule) Admits(role certs.Role) bool {
	switch role {
	case certs.Client:
		return r.Has(Clients)
	case certs.Admin:
		return r.Has(Clients | Admins)
	case certs.Node:
		return r.Has(Clients | Nodes)
	}
	return false
}

// Needs describes the rule's role, for a refusal.
func (r Rule) Needs() string {
	switch {
	case r.Has(Clients):
		return "needs the role client, admin or node"
	case r.Has(Admins):
		return "needs the role admin (kiloraft cert create-client NAME --admin)"
	case r.Has(Nodes):
		return "needs the role node"
	}
	return "is open to no role"
}
