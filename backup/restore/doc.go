// Package restore brings the state of a backup back: all of it into a new cluster, or all or a prefix into one that serves.
//
//	result, err := restore.Everything(ctx, restore.Config{Target: target, Repository: r}, restore.EverythingOptions{})
//
// # Everything
//
// Everything checks the cluster, chooses the revision, reads the events up to it into a temporary store, and only then hands the
// keys to package bulkload. They keep their revisions and versions. The cluster's revisions begin above all that clients may have
// seen (bulkload.History), and it has no history.
//
// A range file is read when its keys are written. Its absence or a wrong size is found before the cluster is changed, a flipped bit
// only then. A dry run reads them all.
//
// # A prefix
//
// Prefix writes ordinary puts, so the keys get new revisions and watches see them. It is not atomic. From the choice of its
// point to its end the cluster has a record of it, which status and doctor show.
//
// # Everything, into a cluster that was used
//
// Replace writes the differences as puts and deletes, under the record of the empty prefix. It also fills a new cluster
// of a version that has no bulk load. replace.go has its steps.
//
// # Invariants
//
//   - An interrupted restore resumes at the revision that it began with, however the repository has grown, and whatever
//     time "10m ago" is by then (point.go). Another request is refused, and leaves the record alone.
//   - Puts create keys in the backup's order of create revisions. Keys come to share one only with
//     bulkload.OrderOfLocks, and the waiters of a lock never do (creations.go).
//   - The restored users and roles are those of the point. If the backup cannot tell them, nothing is changed until
//     EverythingOptions.Users has a choice.
//   - Everything and Replace serve no key of a backup with authentication before that is on (replace_users.go). Prefix
//     changes no user, so it refuses such keys for another cluster that is open and in use (unprotected.go).
//   - No key that the backup pins to a locality is written before its shard has all replicas there, unless
//     Config.SkipPins is set. No restore changes or removes a pin that the cluster has (pins.go).
//   - Prefix deletes nothing. It replaces only a value that it has seen, and only with Overwrite (prefix_batch.go).
//   - Prefix grants no lease, and writes a key without its lease only on request.
package restore
