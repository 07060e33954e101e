// Package splitkey finds the keys at which a shard should be split. It is pure: its callers read the
// data and count the requests.
//
//   - By load: a [Sampler] keeps the keys of a few requests, and [ByLoad] finds the key that divides
//     them best. [HotKeys] finds the keys with the most requests in the same sample.
//   - By size: [BySize] gets every key of a shard in order, and finds the one in the middle of the bytes.
//   - For an operator: [Division] cuts a prefix into parts of equal bytes, from the pieces of package usage.
//
// All return a [shard.Separator] of two keys, because all clients can read where shards begin.
//
// ByLoad and BySize explain why they find no key, in words that follow "the shard is not split: ". The explanation may
// quote a key, so it is for operators and not for the log.
package splitkey
