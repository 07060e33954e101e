// Command multiraft runs 1,000 Raft groups on three nodes in one process. Each group replicates one counter.
//
//	go run ./docs/examples/multiraft
//
// It shows that busy groups share syncs and frames, that idle groups send nothing, and that a failover loses no write.
// Read main.go first, and then node.go. The transcripts in raftgroup/testdata show such events message by message.
//
// The example is for learning how Kiloraft works. The packages that it imports are not stable, and may change with any
// release. Applications use client or server/embedded, as the other examples do.
package main
