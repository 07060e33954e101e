// Package bulkload fills a new cluster with a state whose keys keep their revisions and versions. The restore of a backup and the
// import from etcd use it.
//
//	result, err := bulkload.Load(ctx, target, source, bulkload.Options{Progress: show})
//
// # Phases
//
//	1  begin      the cluster checks that it is new, creates its record, and makes all shards restoring    record.go
//	2  split      at the source's borders, and where its spans add up to half of split.size                shards.go
//	3  scatter    the empty shards, if there are more nodes than replicas
//	4  keys       several spans at once, from the client straight to the shards' leaders                   keys.go, ledger.go
//	5  settings and limits                                                                                 settings.go, limits.go
//	6  leases     they do not age before the end                                                           load.go
//	7  users      and roles; authentication comes on if it is on in the source
//	8  end        all shards serve
//
// Phase 1 is the point of no return. From then on the cluster serves nothing until a load of the same source ends. To give up,
// discard the cluster, or Abandon the load.
//
// Target.FirstRevision chooses where the revisions of a restored or imported cluster begin (revision.go).
// Target.PlanPins and its companions give a cluster the locality pins of a backup or of a standby's source (pins.go).
//
// # Invariants
//
//   - Nothing is served before all keys, leases and users are written.
//   - The record names a phase only when all earlier ones are done, and a key only when all keys below it are acknowledged.
//   - Every phase may be repeated, also by two processes at once. So a process may be killed anywhere, and any record that was ever
//     true is a safe place to resume from.
//   - Keys, leases and users are written under the restore's ID, and are refused after its end. A process that has fallen behind
//     cannot change them in a cluster that serves.
//   - What could obstruct the keys comes after them: a low placement.full_space, or authentication.
//
// # Memory
//
// A load holds requestsMax requests, each of about 1 MiB or of one larger row, and reads readersMax spans of the source at a time.
package bulkload
