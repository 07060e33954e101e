package sim

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// holds reports whether a compare holds on the state at a revision.
func (m *model) holds(x *shard.Compare, at shard.Revision) bool {
	if x.Kind != shard.CompareUnchanged {
		return compareHolds(x, m.get(string(x.Key), at))
	}
	return !slices.ContainsFunc(m.keysOf(shard.KeyRange{Start: x.Key, End: x.End}), func(key string) bool {
		return slices.ContainsFunc(m.versions[key], func(v version) bool {
			return v.marker == 0 && x.Revision < v.revision && v.revision <= at
		})
	})
}

// scan evaluates a scan within a batch, which no write precedes in its list.
func (m *model) scan(o *shard.BatchOp, at shard.Revision) (res shard.Result) {
	keys := slices.Clone(m.keysIn(spanOf(o)))
	if o.Reverse {
		slices.Reverse(keys)
	}
	for _, key := range keys {
		v := m.get(key, at)
		if !v.found {
			continue
		}
		if o.Limit > 0 && uint64(len(res.Rows)) == o.Limit {
			if res.Resume = []byte(key); o.Reverse {
				res.Resume = res.Rows[o.Limit-1].Key
			}
			break
		}
		row := shard.Row{Key: []byte(key), Value: []byte(v.value), Revision: v.revision, KeyMeta: v.meta}
		res.Rows = append(res.Rows, row)
	}
	return res
}
