// Package etcdimport copies the keys, leases, users and roles of an etcd, the source, into a Kiloraft cluster, the target.
//
//	1  read the users and roles, and check that the target can take them                          policy.go, users.go
//	   read all keys at one revision into a temporary file, and check them against the limits     copy.go
//	2  advance the target's revision; write the users and roles                                   revision.go
//	   grant the leases, and keep them alive from now on                                          leases.go
//	3  write the keys in order of their create revisions                                          batch.go
//	4  watch the source and repeat its writes, until the caller says to finish                    follow.go
//	5  apply all up to the source's revision of that moment; write the users again if they have changed
//	   renew every lease a last time; switch authentication on if it is on in the source
//
// A snapshot has no step 4. If the source compacts revisions that step 4 still needs, the keys are read again, and step 3 writes only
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
