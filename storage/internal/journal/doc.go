// Package journal encodes the records of the journal, in which many replicas share one of Pebble's keys.
// storage/journal.go has the rules for writing them. They belong to cluster version 9.
//
// A record is a format byte and one or more items. An item is its kind and its shard, followed by:
//
//	1 entry      index, and length and bytes of the entry's own record
//	2 progress   applied index and term, last revision, versions, bytes
//	3 anchor     index and term of an applied entry; the log is not needed up to there
//	4 void       nothing; the earlier items of the shard do not count
//
// All numbers are uvarints.
package journal
