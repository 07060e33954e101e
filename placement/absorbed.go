package placement

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// Absorbed returns the shards that have ended in a merge, by what the others prove. all are in order of start key, and then of
// falling Version. proves is shard.Descriptor.Absorbed, or stricter.
func Absorbed[T any](all []T, descriptor func(T) *shard.Descriptor, proves func(d, other *shard.Descriptor) bool) (absorbed []T) {
	var covering []*shard.Descriptor // the earlier ones that contain the current start key; rarely more than one
	for _, element := range all {
		current := descriptor(element)
		covering = slices.DeleteFunc(covering, func(d *shard.Descriptor) bool { return !d.Span.Contains(current.Span.Start) })
		if slices.ContainsFunc(covering, func(d *shard.Descriptor) bool { return proves(d, current) }) {
			absorbed = append(absorbed, element)
		} else {
			covering = append(covering, current)
		}
	}
	return absorbed
}
