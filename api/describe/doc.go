// Package describe puts shards, replicas and operations into words. Commands, findings and refusals use it, so that
// they call the same thing by the same name.
package describe
