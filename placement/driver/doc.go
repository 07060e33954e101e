// Package driver carries out what package placement decides. It also keeps the directory up to
// date.
//
//	d := driver.New(driver.Config{Env: e, Cluster: c, Records: catalog, …})
//	d.Start(term) // this node leads the meta shard in term
//	d.PollNow()   // a node joined, or an operator asked for something
//	d.Stop(term)  // it no longer leads
//
// A Driver works on the node that leads the meta shard. It polls the live nodes for their
// replicas, reads the meta shard's records, decides, asks shards' leaders to carry out the steps,
// and decides again. Nothing that it remembers has to survive it. What it began and did not
// finish is visible in the shards' descriptors, where the next driver continues. Two drivers at
// once do no harm: every change names the epoch that it is for, and only one change of an epoch
// is applied.
//
// # What operators ask for
//
// Descriptors cannot say what an operator wants. That is recorded in the meta shard before the
// first step: nodes' states, operations on shards, and pins. A driver decides nothing before it has read
// these records, because an apparently unneeded learner may have been requested. Nor does it before
// it has the settings (Tuning.Unread). It also records how operations end.
//
// Some things a driver remembers and its successor does not: how long nodes have been silent, how
// long a relocation has made no progress, and relocations for rebalancing. A learner that such a
// relocation leaves behind is removed once it has not been needed for a while.
//
// # A node's life
//
// A node is live while it answers polls. Silence is counted on the driver's monotonic clock, only
// while it polls, and from zero with each new driver. After Tuning.DeadAfter the node is dead and
// its replicas are replaced. A node that is being decommissioned becomes Removed once neither a
// shard's leader nor the directory lists a replica on it, and the node itself, if it is live,
// reports that it holds none.
//
// In a cluster that etcd's flags have founded, the driver also completes promotions and removals of members (roster.go).
//
// # The home
//
// The nodes on which leaders are to be are a record of the meta shard, too. A driver reads it before its first decision,
// and follows another home only when it has stored that (home.go). Whether busy leaders are gathered is not stored: a
// new driver begins with spread ones.
//
// # Steps and polls
//
// When a step has ended, its answer has the shard's new descriptor, and the next step begins
// without another poll. Shards that wait for learners are polled often and alone. All replicas
// are polled once a second, or less often where there are very many, or while all of them sleep.
// Among very many, a replica that wakes for a few seconds does not change that.
// From a thousand shards on they are also polled less often while no node fails and no step is needed.
//
// # Disk space
//
// Each poll tells the nodes how large a shard may be for each disk. Leaders measure the shards that may exceed that,
// with their old versions, and report where to split them (placement/split_by_space.go).
//
// # The directory
//
// A DirectoryUpdater works on every node. It writes the descriptors and terms of the shards that
// the node leads to the directory. An EventWriter beside it stores their splits, merges and moves, which the
// directory's records do not show: these lack the shard that a split came from, and are replaced. A second one stores
// the node's starts, and the changes of nodes and pins that a driver reports (events.go).
//
// # Merges
//
// A merge that an operator asked for is an operation. Automatic ones are not recorded, and each driver counts from zero how long two
// shards have been small and cold (merges.go). The driver also removes what an absorbed shard leaves behind (absorbed.go).
//
// # Transactions
//
// The spans whose splits are postponed because of transactions are a record of the meta shard (crossings.go). A driver reads it
// before its first decision, and merges shards because of transactions only when it has stored their spans.
//
// # Recoveries
//
// The recovery of a shard can undo a split. The driver then removes the replicas of the split's child
// (given_up.go), also while placement is paused.
//
// Nothing here blocks or starts a goroutine. The owner supplies the network as a Cluster, whose
// methods call back exactly once, after a bounded time.
package driver
