// Package etcdimport copies the keys and leases of an etcd, the source, into a Kiloraft cluster, the target.
//
//	1  read all keys at one revision into a temporary file, and check them against the limits     copy.go
//	2  advance the target's revision; grant the leases, and keep them alive from now on           revision.go, leases.go
//	3  write the keys in order of their create revisions                                          batch.go
//	4  watch the source and repeat its writes, until the caller says to finish                    follow.go
//	5  apply all up to the source's revision of that moment; renew every lease a last time
//
// A snapshot has no step 4. If the source compacts revisions that step 4 still needs, steps 1 and 3 are repeated, and write only
// what has changed.
//
// Keys are written by ordinary puts. So they get new revisions, and their versions count from 1 again.
//
// # Invariants
//
//   - Nothing is written to the source, and none of its leases is kept alive.
//   - The target is not changed before step 1 has succeeded.
//   - A key that was created before another one does not have a larger create revision in the target. It has a smaller one if
//     the keys have different leases: locks and elections order their waiters that way.
//   - In step 4 a revision of the source is written atomically, if one batch can hold it.
//   - A lease is revoked in the target only after it has ended in the source. If it ends in another way, the import fails.
//
// Nobody else may write to the target meanwhile. There is no record of progress: after a failure the import begins anew, with
// Config.Replace.
package etcdimport
