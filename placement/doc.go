// Package placement decides where replicas and leaders are. A caller gives it a view of the
// cluster and gets steps to carry out:
//
//	p := placement.NewPlan(view, limits)
//	steps, deferred := p.Decide(view.Shards)
//	// carry out the steps at the shards' leaders; then, for each that ended:
//	p.Finish(&step, succeeded)
//	next, ok := p.Next(shard) // with the shard as it is now
//
// Explain, ExplainShard and ExplainNode say why something is done or not. Forecast simulates
// decisions for dry runs, and Scatter chooses new nodes for shards.
//
// It is pure: it has no clock, no network, and no state besides what a Plan counts. The caller may
// carry out steps in any order, with an old or incomplete view, and decide again with a newer one.
// A step names the epoch that it was decided for, and the shard refuses it at any other. Once
// carried out it changes the view, so the same step is not decided again.
//
// # What a shard needs
//
// Next returns the first of these steps that applies:
//
//  1. leave a joint configuration;
//  2. transfer leadership away from a node that drains, is being decommissioned, or is slow
//     (slowness.go);
//  3. the next step of the shard's Relocation, if it has one: a replica is added, removed or
//     moved, because an operator asked for it or to rebalance;
//  4. up-replicate: add a learner for every voter that is missing, or whose node is dead or being
//     decommissioned; once all have caught up, promote them and demote the voters that they
//     replace, in one joint change. With Node.Shrink a voter goes without a replacement (downreplicate.go).
//     A replica whose digest was outvoted is replaced, too (rebuild.go);
//  5. remove a learner that is not needed, or else demote voters beyond the replication factor (Limits.Exact). Or give
//     a replica to a node that may not vote yet (learner_nodes.go);
//  6. absorb its right neighbour, if the two are a Pair and on the same nodes (merge.go);
//  7. split the shard at the ends of pinned prefixes, or where its leader suggests it: by load only if that helps
//     (split_by_load.go), and by size unless that would only slow down transactions (transactions.go). A shard that
//     is too large for a member's disk is split in any case, and before step 4 if that member waits for a snapshot
//     (split_by_space.go);
//  8. after an up-replication, transfer leadership to the voter's node with the least load.
//
// A new cluster of thousands of shards begins with a few dozen. They are split into the others once all are
// replicated and nothing else is to be done (initial_splits.go).
//
// Neighbours that have been small and cold for long become a Pair, unless an operator chose their border or some shard
// needs repair. So do those that transactions keep joining, while the cluster has no more nodes than replicas.
// No merge makes a shard too large for a disk, or crosses the end of a pinned prefix.
// A shard whose merge is open or frozen only gets step 2.
//
// # Rebalancing
//
// For healthy shards, which need none of these steps, Decide looks for improvements in this order:
//
//  1. transfer leadership to the node that a pin names, or else to View.Home, the meta shard's first. Only nodes at
//     home get leaders by the later rules. A HomeChooser decides where the home is (home.go). The only shard of a
//     cluster is led with the meta shard, and so are those that write much while a Gatherer allows it (gather.go). The
//     later rules leave these leaders and pinned ones alone;
//  2. move replicas to their pins, and improve diversity: move replicas to nodes whose localities are farther apart;
//  3. move a replica home, if the shard has none there and keeps its diversity. No later rule takes the last one away;
//  4. rebalance replicas: move them from the nodes that store the most for their disk space to
//     those that store the least. A replica costs its bytes and a constant;
//  5. rebalance leaders: transfer leadership to nodes with less load. A leader costs its
//     operations per second and a constant;
//  6. rebalance load: move replicas of hot shards to where leadership can follow.
//
// A move begins only if its source still exceeds its target by more than a tolerance afterwards,
// with everything that is under way counted as done. So moves end. Transfers that have begun go on to
// half of the tolerance. Nothing is rebalanced during a wave of initial splits. Replicas move only while no
// shard needs anything else that it can be given, and each node takes part in few moves at once.
//
// While a node's syncs are slow, transfers from or to it that only optimize are postponed (postpone.go). The steps that
// a shard needs do not wait, apart from the last one and a split by load that moves a leader.
//
// # Zones and regions
//
// The most diverse layout survives the loss of a region or a zone if any does (diversity.go). Only a pin lowers
// diversity, and a new voter goes as far from the others as it can. Only a repair takes a nearer node because the
// better ones are busy (allocate.go). Other changes wait, also for a node that drains or restarts if the shard needs it
// to survive as much as before (survival.go).
//
// # Pins
//
// View.Pins keep prefixes on chosen nodes. A pin changes which nodes the rules above prefer (pin.go). It weighs more
// than diversity, the home and balance, and less than disk space and drains. No rule moves a replica off a healthy pin.
// A pin by nodes weighs less than the number of voters, and draws no replica at the cost of a zone (crowding.go) unless
// the operator has accepted that. A pin by locality binds: its shards wait rather than use a node outside
// (pin_binding.go). Plan.PinRefusal tells an operator at once that a pin could not be met, and Plan.PinStatuses why one
// is not (explain_pins.go).
//
// # Where leaders are
//
// A write needs a revision from the meta shard's leader, which is cheapest from nearby. So across regions all leaders
// share a home. It is stored, so that an election does not move them all. At any distance, leaders that write much
// gather on the node of the meta shard's leader. They gather only well below the bounds at which they spread again,
// and after spreading they pause for a time that doubles.
//
// # A node's life
//
// A node that serves is a candidate for replicas and leaders. After a start with many keys it gets
// leaders back once it has indexed them, so that no count waits. A draining node leads nothing and
// gets nothing, until it is started again. A node that is being decommissioned also loses its
// replicas; package driver removes it from the cluster when it has none left, and its ID is never
// used again. A node that is silent for long is declared dead, and its replicas are replaced as
// well.
//
// # Why nothing is promoted while a voter is silent
//
// A joint configuration needs a majority of its old and of its new voters. If a voter that stays
// is silent and a promoted replica is lost in that moment, the new voters may have no majority.
// The joint configuration could then never be left, although the old voters alone could still
// work. So while a voter is silent, no replica is promoted that the new majority would need. Once
// the silent node is declared dead, its voter is the one that gets replaced.
//
// # Invariants
//
//   - A replica is added before the one that it replaces is removed, unless that is silent and shards may shrink,
//     or it is outvoted and no other node can take a replica.
//   - Leadership leaves before its voter is demoted.
//   - A shard has one step at a time.
//   - With View.PinsBind, no learner is added or promoted outside the locality to which one of its keys is pinned.
//   - A voter that is not replaced is not demoted, unless the shard has more than its replication
//     factor, or an operator asked for it. The voters that stay have a live majority.
//   - Voters beyond the replication factor stay, unless Limits.Exact is set. Then they go one at a time,
//     or two with localities, and only while all voters are live and caught up. A silent one may go
//     together with a voter that has to be replaced.
//   - The meta shard has as many voters as other shards, and at least five where five nodes serve. With a
//     replication factor of three it never has four for long, which tolerate no more failures than three.
//     It has three if these survive the loss of any zone or region, and five would not.
//
// # Terms
//
// A stopgap is a replacement replica that is closer to the shard's other replicas than the voter it replaces
// (allocate.go).
//
// # Packages
//
//	driver      carries out the steps, on the leader of the meta shard
//	successor   ranks the voters that could lead a shard
//	exposure    finds the zone or region without which a shard has no majority
package placement
