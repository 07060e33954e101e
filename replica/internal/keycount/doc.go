// Package keycount counts the keys of a replica at any retained revision without reading them. An [Index] is in memory, and has
// records in the store, which a start loads. Replicas need not agree on it.
//
//	x := keycount.New(span, segmentKeys, budget)
//	found, err := x.Load(records)
//
//	x.Record(key, revision, created)   // for each create and delete, before a read can see it
//	x.RecordSize(key, bytes)           // for each put and delete
//	x.Save(put)                        // into the batch of those writes
//
//	b := x.BeginBuild(nil, gcThreshold) // and open a view at the same moment
//	resume, err := view.KeyHistories(storage.KeyHistoryOptions{Span: b.Span, Floor: b.Floor, …}, b.Add)
//	x.EndBuild(b, resume)
//
//	keys, gap := x.Count(span, revision) // the caller walks the gap, and goes on behind it
//
// A node has one [Builder], which runs the builds of all its indexes. Each replica has a [Replica], which opens, loads,
// saves and closes its index.
//
// # Segments
//
// The span is divided into segments of a few thousand keys. In the simple case a count is of the latest state. Each segment knows
// how many of its keys have a value, and a count adds these numbers. Only the two segments that the range's bounds cut are walked.
//
// A count at revision R must leave out what has happened since. So a segment also lists the revisions of its creates and deletes,
// and contributes its number without the changes above R. Updates are not listed. A part of a transaction may be resolved after
// writes with higher revisions; its changes take their place in the list like any other.
//
// Old changes are dropped: those up to the GC threshold, and more if memory is short. That raises the segment's floor. A count
// below the floor walks the segment.
//
// # Censuses
//
// The pages of a list count the same gap again and again, and old versions make each key of a walk many times more
// expensive. So the index keeps a [Census] of a walk: it divides the gap into intervals of 16 keys, which follow the
// creates and deletes like small segments. A later count adds up whole intervals, and walks only the two that its
// bounds cut. A census lists only its last changes, so it serves recent revisions. It is dropped when an interval has
// grown large, and the next walk makes a new one. Censuses have no records, so the first count after a start walks in
// full.
//
// # Builds
//
// A new index has one segment, which is not built. A build reads a bounded number of keys from a view, with their retained
// versions, and divides them into segments. Changes that are recorded meanwhile are not in the view. They are kept with their
// keys, and added when the build ends. A segment that has doubled is built again, and so is one that a split cuts. Small neighbours
// are merged.
//
// # Sizes
//
// A segment also has a sample of the sizes of its keys, which follows every write (sample.go). [Index.Outline] returns the keys and
// the estimated bytes of each segment, for package usage. [Index.Total] returns their sums, by which shards are placed.
//
// # Records
//
// Each built segment has records with its bounds, its sample and its number of keys (records.go). They are written with
// the keys that they count, so a start has nothing to catch up on. A periodic checkpoint would instead have to find the
// later changes, and hold back garbage collection until then.
//
// The lists of changes are not saved. So the floor of a loaded segment is its last create or delete, and a count at an
// older revision walks it. Keys without records get a segment that is not built. [Index.Load] refuses damaged records,
// and [Index.BeginCheck] finds those that are well-formed and wrong.
//
// # Duties of the caller
//
//  1. Record every create and delete in the span exactly once, before a count may depend on it. Record the size of every write.
//  2. Open the view of a build when BeginBuild is called: it has all changes that were recorded before, and none of the later ones.
//  3. Count only at a revision up to which the range will get no further change.
//  4. Close the index before data changes in another way, as by a snapshot. Garbage collection is no change: it leaves every
//     state from the GC threshold on as it was.
//  5. Once there are records, load them before the first write, save with each one, and delete them for duty 4.
//
// # Invariant
//
// For a built segment and every revision R from its floor on: the keys of the segment that have a value at R, by the changes that
// were recorded so far, are its number of keys without its listed changes above R.
//
// # Memory
//
// All indexes of a node share a [Budget]. A change takes 8 bytes; one that does not fit makes counts slower, never wrong.
// A segment takes about 110 bytes and its first key, and is never refused. Beyond the budget a build holds 8 bytes
// for each version that it reads and up to 4 MiB of changes.
//
// A sample takes 0.5 to 2 KiB, from a budget of the same size. When that is used up samples get thinner, down to about 100 bytes.
//
// # Formats
//
// A store keeps two records for each segment (records.go). Snapshots and backups do not
// include them. If a record is damaged or fails a consistency check, the replica deletes all of its count records and
// rebuilds them from its keys.
package keycount
