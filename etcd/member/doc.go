// Package member describes a node as a member of etcd: what etcd's flags say about it and about its cluster. It also
// has the errors that refuse a change of the members. Packages node/join and node act on both.
//
// # Formats
//
// The members of a cluster that `kiloraft etcd` bootstraps exchange these messages:
//
//   - Uninitialized carries the --initial-cluster list, followed by " --standby" if the member has that flag. It also
//     carries a digest of the token, the public key for receiving the secret, and the state of etcd's files.
//   - JoinResponse.sealed_secret carries the secret, sealed using HPKE with X25519, HKDF-SHA256 and AES-256-GCM.
package member
