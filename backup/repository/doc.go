// Package repository writes, reads, verifies and expires the files of a cluster's backups. It needs no cluster.
//
// A backup is a full copy, taken span by span at different revisions, and all events since before
// that copy began. The value of a key at revision R is its last event up to R, or else what the copy has.
//
//	r, err := repository.Open(ctx, location, key)
//	plan, err := r.Plan(ctx, repository.Goal{}, target) // the newest revision, and its state
//	reader, err := plan.Open(ctx, repository.ReadOptions{})
//	defer reader.Close()
//	for kv, err := range reader.Keys(ctx, nil, nil) { ... }
//
// Plan and ChainEnd list few names, however old the repository is (skim.go). Survey lists all, for the windows that
// people are shown, for Verify and for Expire.
//
// # Files
//
// A chain is an unbroken history. Its folder is named by its number, its creation and a random ID.
//
//	repository                          format, cluster ID, time of creation, check of the key
//	copy-of-repository                  the same bytes, for a repair by hand
//	heirs/CLUSTER_ID                    a restored cluster writes here too; where the other histories ended then
//	CHAIN/events/A-B-TIME-ID            all events above revision A up to B, and timestamps
//	CHAIN/overflow/R-ID                 events up to R that did not fit into the events file that names it
//	CHAIN/full/S/range-ID               all keys of a span at one revision
//	CHAIN/full/S/manifest-N-TIME-ID     the N range files of the full backup that began at revision S
//	CHAIN/full/S/partial-N-TIME-ID      the same of a full backup that is under way
//	CHAIN/state/SECTION-R-TIME-ID       what has no revisions: settings, policy, shards, leases, limits or pins
//	CHAIN/setback/R-FROM-TO-ID          the clock went back at revision R (plan_time.go)
//	CHAIN/expired/S-TIME-ID             all before that full backup has expired, and may be half deleted
//
// Numbers have 19 decimal digits, so that names sort. Times are Unix nanoseconds; that of an events
// file is its latest timestamp, or 0. Files with other names are ignored. Package envelope has the
// compression and the seals. Each payload begins with the number of its format; the functions decode*
// define the rest.
//
// # Invariants
//
//  1. A file is an immutable fact with a random ID, written whole or not at all. Two writers only
//     duplicate work, so there is no lock.
//  2. A file is written after those that it names. An events file also names the newest manifest and
//     state that its writer knew, so that their loss is noticed. Expiry leaves its mark before it deletes.
//  3. What is restorable follows from the files. Revision R needs a manifest with no range above R,
//     events from S to R without a gap, and every section of state at or below R; only limits and pins may be
//     missing, which means that there were none. Events may overlap.
//  4. A repository belongs to one cluster, and to those that were restored from it. Otherwise, after a disaster,
//     an empty cluster would back itself up and expire the real backups. None expires the chains of another,
//     and a restore never guesses between them (heirs_plan.go).
//  5. Verify reports every damage that would fail the restore of a revision in a Window. It cannot know
//     of files at the very end of a chain that are lost without a trace: the window then ends earlier.
//  6. Plan.PolicyAt returns users and roles that the cluster had at the plan's revision. If the files do not tell
//     which, it fails, unless the choice grants and denies nothing (plan_policy.go).
//
// # Changing the format
//
// Later binaries read all earlier formats. A payload of an unknown format and an unknown section of
// state are refused with ErrNewerFormat. A new kind of file that a restore must not ignore needs a new
// format of the file that names it. The file "repository" keeps its envelope for ever, so that an old
// binary can tell a new format from damage.
//
// Only a policy has format 2: its changes follow the fields of format 1. Clusters report changes from version 16 on.
package repository
