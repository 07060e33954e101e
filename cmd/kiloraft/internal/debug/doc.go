// Package debug has the commands that inspect replicas and recover lost data: key, check, recover, restore and
// accept-loss; and bundle, for bug reports. They find and show shards with the functions of
// package cluster.
package debug
