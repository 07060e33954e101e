// Package calls times each kind of call of etcd's API, with etcd's client, on several quiet clusters. The clusters get
// one call at a time in turn, so a change of the machine's speed reaches all of them.
package calls
