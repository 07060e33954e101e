// Package history remembers the last hour of a node's traffic in memory, and answers Cluster.History and Cluster.HeatMap from what all
// nodes remember. Only the events of shards, nodes and pins are on disk, in the meta shard.
//
//	replica/traffic   counts requests and samples their keys
//	recorder.go     makes a slot of that every 2 s, and merges slots that are older than 6 minutes into slots of 20 s
//	key_sample.go   packs the keys of a slot into a bounded number of bytes
//	node_history.go answers for one node: it spreads its slots over the steps that the called node names
//	service.go      asks all nodes, and knows which of them have figures for which steps
//	copies.go       copies the figures of all nodes every 4 s, so that they outlast their node
//	copied_keys.go  adds a small sample of keys to each copy
//	series.go       adds the copies up to rates and percentiles
//	heat_map.go     asks for a sample of keys, lets rows.go divide the keys into rows, and asks for the load of these rows
//	hot_keys.go     decides which keys stand out
//	shard_events.go reads the splits, merges and moves, for the heat map and the list of events
//	stored_events.go reads the starts, states and deaths of nodes, and the changes of pins
//	callers.go      answers Diagnosis.Callers from the tables of package calls, which end with their node
//	journal.go      notes the changes of leaders, nodes and settings that a node sees; events.go merges all journals
//
// # Invariants
//
// A missing figure is never a zero. A node that is silent, older, restarted or removed counts in Timeline.missing_nodes for each step
// that it lacks, and its own series has NaN there. A node that joined later is not missing before that.
//
// A node's death or restart changes no step of a series that another node has answered. What a node has served in its
// last 8 s may be lost. Its part of the heat map stays too, with an eighth of the keys.
//
// Nodes never compare clocks. They exchange ages, which are off by the time that a request is under way. The
// stored events are the exception: they outlast all processes, so they have the wall clock of the node that stored them.
//
// Memory depends neither on the number of shards nor on the rate of requests. A node has at most 360 slots of at most 40 KiB, which
// are 14 MiB, besides 2 MiB for the samplers. A slot of an idle node has 4 KiB. The recorder's CPU time is bounded
// likewise, except that the gauges visit every replica each 10 s. The copies take at most 2.8 MiB for each node that
// the cluster has had within the hour. The journal takes 0.5 MiB, and reads each replica's leader every 2 s.
//
// # Precision
//
// Rates are exact. A percentile is off by at most an eighth. The heat map has every request up to 1,024 reads and as many writes per second and
// node, if their keys pack well. Beyond that a row with less than about a thousandth of a node's load shows in some steps and not in others.
//
// This measures the CPU time and the memory of a full hour:
//
//	go test ./admin/history -run '^$' -bench Recording -benchtime 2000x
package history
