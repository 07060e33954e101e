// Package dropin translates etcd's configuration into a server.Config, for `kiloraft etcd`.
//
//	table.go           every flag of etcd 3.4 to 3.7, and what becomes of it
//	flags.go           the command line and the variables ETCD_*
//	config_file.go     --config-file, which replaces both
//	translate.go       limits and settings
//	ports.go           the ports for members and for clients, and their certificates
//	member.go          the name, the flags --initial-* and the data directory
//	resolve.go         names in --initial-cluster, and --discovery-srv
//	takeover.go        a data directory that has etcd's files
//	standby.go         --standby
//	check.go           --check
//	commands.go        how Kiloraft's commands reach the member
//	log.go             etcd's format of the log
//
// Invariant: what starts etcd starts Kiloraft, but for a flag that restricts access in etcd and cannot be honoured.
// Such a flag is refused, unless Kiloraft is always stricter. Proxies and discovery services are refused, too.
//
// # Founding
//
// A member that has a store uses the flags --initial-cluster* only to find members that have moved.
// An empty one saves them (datadir.Intent), and
// server/node/initialize_member.go decides:
//
//	existing               it joins the cluster, which must have added it, and never founds one
//	new, several members   it joins if one of them has a cluster. Otherwise all must answer, be empty, and have the
//	                       same list and token. The cluster serves nothing until every shard has its voters
//	new, a list of one     it founds. Unless its URL is loopback, it first waits three seconds for a cluster's call
//
// A call that comes after such a founding ends the member if the caller has a peer certificate; the store is kept.
// Without one it is only logged, because anybody could send it.
//
// # Trust
//
// The peer URL is the cluster port. That serves keys, so it has TLS also under http://, and a member is a node and
// an admin there. internal/certs/peers.go says which certificates complete the handshake, and
// server/internal/authn/members.go which of these are members'.
// Members without an authority share a secret, which the cluster seals for whoever listens at a new member's URL.
package dropin
