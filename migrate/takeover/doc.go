// Package takeover reads the files that etcd has left in a data directory, and loads them into a new cluster.
//
//	1  each member locks and reads its database and its log                         Open, Files.Check; wal.go
//	2  the members compare what they have, and the most advanced voter founds       node/join/initialize_member.go
//	3  that member loads its database, as `kiloraft import etcd` does               Files.Load
//	4  each member links the database to db.etcd, and renames the decoy over it     datadir.Dir.Fence
//	5  the members serve clients
//
// The roster (catalog.Member) records the ends of 3 and 4, and server/etcd_takeover.go runs them. Each step may be
// repeated, so a member may be killed anywhere. members.go finds the members as etcd does, and tail.go tells which
// entries of the log the database lacks. v2_keys.go tells whether keys of the API v2 would be left behind.
// An import of a member's directory asks the same questions (import.go).
//
// # Invariants
//
//   - No client is served while etcd could start on a member's directory.
//   - etcd's files are never changed. Before step 4 the way back is to start etcd.
//   - The loaded database has every write that etcd has acknowledged. etcd writes its database late, so a write that
//     the logs of a majority have beyond it refuses the takeover. With --force-new-cluster that is a write that the
//     one log knows to be committed.
package takeover
