// Package traffic measures what a node's replicas serve for clients: how many reads and writes, how long they take,
// and which keys they touch. It keeps no past. Metrics and package admin/history read it.
//
// A request counts once, on the replica that answers it, whichever API it came by. A batch over several shards counts where its client
// sent it. Requests of the system keyspace, leases and watches do not count.
//
// A request costs three atomic additions, and no lock or allocation unless it is sampled. Counters and samples belong to the node, so
// nothing here grows with the number of shards.
package traffic
