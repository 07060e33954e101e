package join

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	etcdmember "github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// A member whose flags list only itself founds a new cluster when it has lost its disk. Only its old cluster knows
// better, and so calls it (node/members_call.go). The same goes for a node with --init-alone.
//
// Addresses are reused, so a call may reach an unrelated server. Invariant: a call has an effect only on a process with
// the flags of the member that is called (MemberCall.isFor), and ends only a cluster that such flags have founded from
// an empty store. The token is one of those flags, and its default is a value like any other.
//
// A process that lacks only the token may be a stranger, or the member after an operator has removed that flag. It must
// neither join nor serve a second cluster, so it ends, and its operator decides (MemberCall.lacksToken).

// ErrNoToken means that a member has the default token, at the address of a member of a cluster that has another one.
var ErrNoToken = errors.New("--initial-cluster-token is required")

// MemberCall says that the caller's cluster has a member at the address that it calls.
type MemberCall struct {
	Cluster  shard.ClusterID
	Address  string // of the caller
	Majority bool   // its meta shard answers
	// Certified is set by the callee if the caller has a node's certificate, or needs none. Otherwise anybody may have
	// sent the call.
	Certified bool
	// Callee is the member for which the call is meant. A cluster below version 13 names none.
	Callee struct {
		Address     string // as the caller lists it
		Name        string // "": it has none, as under `kiloraft start`
		TokenDigest uint64 // see ExpectedToken
	}
}

// Concerns reports whether the call is meant for the process with these flags, or would be if that had the token.
// cfg is nil under `kiloraft start`.
func (c *MemberCall) Concerns(cfg *etcdmember.Config, advertise string) bool {
	return c.isFor(cfg, advertise) || c.lacksToken(cfg, advertise)
}

// isFor reports whether the call is meant for the process with these flags. cfg is nil under `kiloraft start`.
func (c *MemberCall) isFor(cfg *etcdmember.Config, advertise string) bool {
	return c.names(cfg, advertise) &&
		(cfg == nil || c.Callee.TokenDigest == 0 || c.Callee.TokenDigest == latestTokenDigest(cfg))
}

// lacksToken reports whether the call would be for the process, if that did not have the default token.
func (c *MemberCall) lacksToken(cfg *etcdmember.Config, advertise string) bool {
	return c.names(cfg, advertise) && !c.isFor(cfg, advertise) && !isChosenToken(latestTokenDigest(cfg))
}

// names reports whether the callee has the address and the name of the process.
func (c *MemberCall) names(cfg *etcdmember.Config, advertise string) bool {
	switch callee := c.Callee; {
	case callee.Address == "":
		return true
	case callee.Address != advertise:
		return false
	case cfg == nil:
		return callee.Name == ""
	default:
		return callee.Name == cfg.Name
	}
}

// tokenError is the error of a process for which lacksToken is true.
func (c *MemberCall) tokenError() error {
	return fmt.Errorf("%w: cluster %v at %s has a member with this name and peer address. To rejoin it, pass that "+
		"cluster's token. To start a separate cluster, pass a new token", ErrNoToken, c.Cluster, c.Address)
}

func latestTokenDigest(cfg *etcdmember.Config) uint64 {
	return etcdmember.TokenDigest(cmp.Or(cfg.LatestToken, etcdmember.DefaultToken))
}

// isChosenToken reports whether a digest is known, and is not that of the default or of an empty flag.
func isChosenToken(digest uint64) bool {
	return digest != 0 && digest != etcdmember.TokenDigest(etcdmember.DefaultToken) &&
		digest != etcdmember.TokenDigest("")
}

// ExpectedToken returns the digest of the token that a process needs to take a member's place; 0: it is not known.
//
// The flags that `etcdctl member add` prints have no token, and the roster has none of a member that has not run since
// cluster version 13. Such a member's place is protected by the token of the oldest member that has one, or else by
// that of the caller.
func ExpectedToken(listed *catalog.Member, r catalog.Roster, caller *etcdmember.Config) uint64 {
	for _, m := range slices.Concat(catalog.Roster{*listed}, r) {
		if isChosenToken(m.ClusterTokenDigest) {
			return m.ClusterTokenDigest
		}
	}
	switch {
	case listed.ClusterTokenDigest != 0:
		return etcdmember.TokenDigest(etcdmember.DefaultToken)
	case caller != nil && isChosenToken(latestTokenDigest(caller)):
		return latestTokenDigest(caller)
	}
	return 0
}
