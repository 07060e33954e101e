// Package etcdimport copies the keys, leases, users and roles of an etcd, the source, into a Kiloraft cluster, the target.
//
//	1  choose the way; read the users and roles, and check that the target can take them          way.go, policy.go, users.go
//	2  read all keys at one revision into a temporary file, and check them against the limits
//	3  write the users and the first copy, in bulk or by puts; keep the leases alive              leases.go
//	4  repeat the source's writes and changes of users, until the caller says to finish           follow.go, batch.go
//	5  apply all up to the source's revision of that moment, and wait until its last write is old  missed.go
//	   write the users again if they have changed; renew every lease a last time
//
// A member's database is first compared with its log (snapshot.go), and keys of the API v2 are refused (v2.go).
//
// A snapshot has no step 4. If the source compacts revisions that step 4 still needs, the keys are read again, and puts write only
// what has changed (copy.go).
//
// # The two ways
//
// A new cluster is loaded in bulk (load.go, staged.go, package bulkload). Keys keep their revisions and versions, and later puts go on
// from there. The cluster serves nothing meanwhile, and has a record from which another import resumes.
//
// Any other cluster gets ordinary puts, in order of create revision (copy.go). Keys get new revisions, and their versions count from 1.
// There is no record of progress.
//
// Both ways begin the target's revisions far above the source's (revision.go).
//
// # Invariants
//
//   - Nothing is written to the source, and none of its leases is kept alive.
//   - The target is not changed before step 2 has succeeded.
//   - A load serves the keys of one revision of the source, all of them or none. It resumes only with the very keys that it began with.
//     Only Config.Replace ends it without them.
//   - A key that the source protects by authentication is never served without it, unless Config.SkipUsers is set.
//   - A key that was created before another one has a smaller create revision in the target. With bulkload.OrderOfLocks it
//     may have the same one, unless the keys have different leases: locks and elections order their waiters that way.
//   - In step 4 a revision of the source is written atomically, if one batch can hold it.
//   - A lease is revoked in the target only after it has ended in the source. If it ends in another way, the import fails.
//
// Step 4 outlasts an outage of the target for bulkload.Target.Patience.
// Nobody else may write to the target meanwhile. After a failure outside a load, the import begins anew with Config.Replace.
package etcdimport
