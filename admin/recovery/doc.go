// Package recovery works on the store of a stopped node ([Offline]), and has the safety rules of `kiloraft debug recover`,
// `debug accept-loss` and `debug restore`.
//
// A recovery makes one replica the only voter of a shard that has lost its majority (node/offline/recover.go). It may
// lose acknowledged writes. So Prepare and Plan.Execute refuse it for each Rule that shows a better way, or harm:
//
//	plan, err := recovery.Prepare(ctx, store, cluster, recovery.Request{Lost: lost})
//	... show plan.Shards and plan.Doubt, and let the operator confirm ...
//	err = plan.Execute(ctx, destroyed)
//
// If the lost nodes turn up after all, they set their stores aside. A Restore writes back what is newer there.
package recovery
