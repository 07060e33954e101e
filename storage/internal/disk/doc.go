// Package disk is what lies between Pebble and the disk, and what depends on Pebble's private parts. It knows nothing
// of the engine's keys.
//
// Package storage stacks these file systems, from Pebble down:
//
//	BlobFS              checks blob files before Pebble reads them          blob_damage.go
//	WALFS               writes WALs ahead, and records what was synced      wal_file.go, wal_reuse.go, synced_lengths.go
//	LingerFS            delays deletions, if the folder may be copied       linger.go, copy_point.go
//	WithBallast         frees space when the disk is full                   ballast.go
//	WaitForDescriptors  waits when no file descriptor is left               descriptors.go
//	StallDetector       finds operations that hang                          disk_stall.go
//	DirectoryFS         waits while the directory is renamed                directory.go
//	OptionalLinksFS     lets Pebble copy where there are no hard links      links.go
//
// Package encryption has the one below these, if the store is encrypted.
//
// CheckLogs tells damage from a crash before Pebble opens a store (damage.go). CompactionScheduler paces compactions.
// WALFS also finds the files that another program has deleted from an open store (missing_files.go).
//
// A crash and damage both leave a log with an end that cannot be read. It is damage if that end had been synced. The
// file SYNCED says how far that was. It is written after each sync but not synced itself, so it is exact after a crash
// of the process, and lags after one of the machine. Later content of a log proves most of the remaining syncs.
//
// # A new version of Pebble
//
// Pebble's API promises none of this:
//
//   - the names and formats of WALs and manifests, and their order of syncs (wal_scan.go, manifest.go, damage.go,
//     copy_end.go);
//   - the names of its marker files and of its lock (markers.go, missing_files.go);
//   - how it reads blob files, and which damage to them it overlooks (blob_damage.go);
//   - the locks that it holds when it calls a scheduler (compaction_scheduler.go);
//   - how long its description of the LSM may be read (lsm_files.go);
//   - two private fields that size memtables, and the lock of one (memtable_size.go);
//   - the names, sizes, error texts and metrics in pebble.go.
//
// pebble_test.go checks them against the linked Pebble. No test can see the locks or the order of syncs, so it also
// fails at any other version than the one whose source was read for those.
package disk
