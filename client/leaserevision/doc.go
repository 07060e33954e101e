// Package leaserevision passes the revision that the lessor names in its results from a node's own client to the etcd
// API, whose responses need one. A separate question would cost another round trip.
package leaserevision
