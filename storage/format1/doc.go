// Package format1 converts a store of format 1, which release f564b88 wrote, to format 4, which
// release 6e50a5b reads. The result is at cluster version 1.
//
//	err := format1.Convert(ctx, format1.Config{Dir: dir, Logger: log}) // does nothing to other stores
//	engine, err := storage.Open(storage.Config{Dir: dir})
//
// Both formats are history, so the package has its own decoders and encoders. Its output does not
// follow today's encoders, and a golden file pins it.
//
// # What changes
//
//	record                        in format 4
//
//	address of a node             has incarnation 0, so every address that is learned later is newer
//	replicated state              has no parts, no decisions and no fence
//	value                         has version 1, and its own revision as create revision
//	tombstone                     says whether it deletes a value
//	rev/bound                     is rev/record, with a compacted revision above all GC thresholds
//	log up to the applied index   is cut off; a replica that lacks it gets a snapshot
//	log above the applied index   has operations of format 4 with the same effect (log.go)
//
// All other records are copied.
//
// # Replicas must stay equal
//
// Each node converts its store alone. Replicas of a shard have applied different prefixes of its
// log, have different tails of which nobody knows yet what is committed, and have collected
// different garbage. Their digests cover stored bytes and the counters of the replicated state.
// So the conversion must commute with the log:
//
//	convert(apply in format 1(state, entry)) = apply in format 4(convert(state), convert(entry))
//
// And an entry must be converted to the same bytes on every replica, because raft compares only
// indexes and terms.
//
// This is why versions are not counted. A count could only begin at the GC threshold. But one replica
// may have applied a higher threshold than another, and removed what the other would count. So
// a converted value depends on nothing but itself, and a converted operation says in its header
// that its puts replace no value.
//
// # Crashes
//
// Everything happens within the store's folder, under the store's lock. The format file says how far it
// has come. Each step may be repeated.
//
//	format file    step
//
//	format 1       1. write the new store into converting/; the old one is only read
//	moving out     2. move Pebble's old files to format1/, and give that the format file of format 1
//	moving in      3. move the files of converting/ up
//	format 4       done
//
// A failure in step 1 leaves the old store as it was, and the next attempt begins anew: f564b88 may have
// run in between. The format file "moving out" is the point of no return. Both releases refuse it and
// the next one, and Convert carries on from them.
//
// format1/ is a whole store, on which f564b88 can run. Only an operator removes it.
package format1
