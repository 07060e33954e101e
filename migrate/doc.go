// Package migrate fills a cluster with data from elsewhere. Its code is in these packages:
//
//	bulkload     loads keys, leases and users into a new cluster; restores and standbys use it too
//	etcdimport   imports a running etcd, its snapshot or its data directory
//	takeover     reads etcd's data directories and their WALs, which the members of `kiloraft etcd` take over in place
package migrate
