// Package exposure finds the zone or region without which a shard has no majority, for metrics and for the doctor.
// Package placement decides the layouts. This one only judges them, and needs no leader of the meta shard for that.
package exposure
