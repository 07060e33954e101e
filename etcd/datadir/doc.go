// Package datadir lays out etcd's --data-dir for `kiloraft etcd`.
//
//	member/kiloraft/              the store; tools that remove member/ wipe the node, as they do with etcd
//	member/kiloraft.json          the flags --initial-* of the first start; see Intent
//	member/kiloraft.peers         where the other members are; see Peers
//	member/kiloraft.old/          the last store that the member has given up
//	member/kiloraft.pem           the secret of members without peer certificates
//	member/kiloraft.forced        the last start had --force-new-cluster; see package force
//	member/kiloraft.flags         how Kiloraft's commands reach the member
//	member/kiloraft.certs/        for these, links to the files of the peer certificate
//	member/auto-tls.pem           the certificate of --auto-tls, unless etcd has left one in fixtures/client
//	member/snap/db                the decoy: a line of text in place of etcd's database
//	member/snap/db.etcd           etcd's database, after a takeover; db.etcd.N are those of earlier ones
//	member/wal/                   empty, unless etcd has left files there
//
// Tools take snap/db and wal/ for the sign that a member has joined. etcd refuses the decoy; without it, etcd would
// serve an empty store from this directory.
//
// Invariant: the intent is durable before the decoy, and the decoy before the store has an identity. So a decoy without
// an intent, or a fulfilled intent without a store, means that files were lost or left out of a copy. The exception
// is a member that is rejoining.
//
// A running member restores the files that its next start needs, if they are deleted or emptied; see Keeper.
//
// # Formats
//
//   - kiloraft.json stores the --initial-* flags and whether the store has ever had an identity.
//   - kiloraft.peers is a JSON file that stores the cluster, the addresses of the other members, and whether the store
//     was given up. The addresses are used only to query those members. Older releases ignore the file.
//   - kiloraft.pem contains a self-signed certificate and its key.
//   - kiloraft.forced matters only by its presence. Its content is never read.
//   - snap/db contains one line of text, which must never change.
package datadir
