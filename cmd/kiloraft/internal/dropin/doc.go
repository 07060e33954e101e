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
//	check_proxy.go     its warnings of proxies between the members
//	keepalive.go       the flags --grpc-keepalive-*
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
// node/join/initialize_member.go decides:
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
// an admin there. network/certs/peers.go says which certificates complete the handshake, and
// rpc/authn/members.go which of these are members'.
// Members without an authority share a secret, which the cluster seals for whoever listens at a new member's URL.
//
// The handshake requires serverAuth unless --peer-cert-allowed-cn or --peer-cert-allowed-hostname is set. There are
// two exceptions:
//
//   - A certificate that --trusted-ca-file rejects cannot belong to a client, so it does not need serverAuth.
//   - A member whose own --peer-client-cert-file lacks serverAuth must admit similar certificates. If the client CA
//     also accepts the caller's certificate, it must have the member's own common name or list the caller's address.
//     Operators whose client certificates would pass this test must set --peer-cert-allowed-cn.
//
// When the caller's address is checked by reverse DNS lookup, *.corp.test also matches a.eu.corp.test, as in etcd.
//
// An admitted caller is a member if the cluster uses a secret, if --peer-cert-allowed-cn is set, or if
// --trusted-ca-file rejects its certificate. Otherwise, only these certificates get a member's permissions:
//
//   - The member's own certificates, those that other members have connected with since it started, and their renewals.
//   - A certificate that matches --peer-cert-allowed-hostname, or that lists the host of a member that has not
//     connected yet. Neither qualifies if its common name is a user without the root role.
//
// The peer protocols are closed only to an admitted caller that is certainly not a member: its certificate identifies
// a user without the root role and lists no other member's host. A member cannot be certain, and blocks no one, if its
// own certificate identifies such a user or if it uses separate certificates for serving and for dialing.
//
// # Copies of a running member
//
// kubeadm copies the data directory with cp -r while the store is deleting files. A member therefore keeps the name of
// a deleted file for 5 minutes (up to 4,096 files) and its content for 30 seconds. Retained content is limited to
// 256 MiB and 1/32 of the free space, and none is retained if less than 1 GiB is free. A copy may be torn if it exceeds
// these limits, if it overlaps an import or a restore, or if the member writes more than an eighth of --memory or
// 128 MiB during the copy.
//
// The copied log may stop short of writes that the other copied files refer to. The first start then truncates the
// log, and can safely be killed at any point (storage/cut_logs.go). The three newest cut-N directories are kept, each
// with one original WAL.
//
// In a copy of a stopped or crashed member, a flipped bit or a lost sector within the log is rejected. One kind of
// corruption is indistinguishable from a live copy: the loss of the log's entire tail, starting at a record or 4 KiB
// page boundary, within the last five seconds before a crash. Such a log is truncated unless the copy has preserved
// the hard link that marks the original.
package dropin
