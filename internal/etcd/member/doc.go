// Package member describes a node as a member of etcd: what etcd's flags say about it and about its cluster.
package member
