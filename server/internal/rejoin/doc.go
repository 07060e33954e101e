// Package rejoin lets a member of `kiloraft etcd` start over when its store went back in time, is torn or is damaged,
// or was replaced during a start without it.
//
//  1. While the member runs, RecordPeers keeps the others' addresses beside the store.
//  2. When the store is refused, GiveUpStore asks there until every shard has a majority without this member. It then
//     moves the store aside.
//  3. The member starts with an empty store and the configuration of Joining. The cluster replaces it as after a lost
//     disk, under a new ID.
//
// Invariant: a store is given up only when the others serve without it, and its successor never founds a cluster. A
// member that waits in step 2 has no open port, and so is in nobody's majority. If a majority of members wait, all keep
// their stores, and an operator chooses one.
package rejoin
