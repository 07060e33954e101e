// Package loglevel lets the cluster setting log.level override the level of a node's logger while the node runs.
package loglevel
