// Package leasedkey tells the keys that stand for a running program, such as locks, from data with a time to live. Both
// have a lease. The first kind is meant to vanish when its holder loses the cluster. Nobody writes the second again.
package leasedkey
