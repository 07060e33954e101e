// Package shardevent describes what has happened to shards: splits, merges, and changes of their voters.
//
// A shard's leader reports an event when it applies the change. A driver.EventWriter on its node stores the events in
// the meta shard, in batches (package meta/catalog). The console shows them in its list of events and in its heat
// map (package admin/history). Nothing decides anything by them.
package shardevent
