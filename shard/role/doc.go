// Package role says whether a cluster serves or is a standby, in the terms that shards and the oracle need. Package
// keeper explains the protocol. Package shard imports this one, so revisions and kinds are plain numbers here.
package role
