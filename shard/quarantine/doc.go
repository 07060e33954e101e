// Package quarantine keeps a node from using data that a consistency check has put in doubt.
//
// A check compares each replica with its leader. That shows a difference, but not who is wrong:
//
//  1. A replica whose digest is not its leader's becomes [Suspect] at once.
//  2. Its node tells the others. Each collects all digests, and judges its own replica (node/arbiter.go).
//  3. If most voters have one digest, those with it are [Trusted], and the others [Outvoted]. Placement replaces these
//     (placement/rebuild.go).
//  4. Otherwise the leader's side is [Disputed], and the check is repeated.
//
// A replica in quarantine still votes, appends and applies, so its shard keeps its majority. It may also win an
// election, because it may have the longest log. It then serves nothing, and hands over.
//
// A [Set] holds spans and not replicas, so a quarantine follows the data through splits and merges.
//
// # Invariants
//
//   - Only a majority of the voters' digests of one check makes a replica outvoted.
//   - A quarantine ends only by such a majority, or when a snapshot replaces the data.
//   - No snapshot is made of data in quarantine: the copy would be a second vote for the same damage.
//   - Data in quarantine is erased or replaced only after its store was set aside (raftgroup/removal.go). A majority
//     proves nothing: a snapshot may have copied the damage before a check found it.
package quarantine
