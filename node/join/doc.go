// Package join gives a store its identity, before a node can start on it.
//
//	Bootstrap   an empty store becomes the first node of a new cluster
//	Initializer an empty store founds a cluster, or takes the identity that an existing one allocated
//	Resume      a store that has an identity begins its next incarnation
//
// Each reports the identity once it is durable. Every start is a new incarnation, so peers can
// tell two runs of one store apart.
//
// An Initializer follows --join (initialize.go), etcd's flags (initialize_member.go) or --init-alone
// (initialize_alone.go). Its invariant is that starts alone never found a second cluster. Where the flags name no other
// node, that rests on a call from the old cluster (member_call.go).
//
// The other side belongs to a running node: node.Node.Admit allocates the identity, and node.Members makes the calls.
package join
