package machine

import "github.com/kiloraft/kiloraft/shard"

// writeAppends ends a list that has a revision. It turns each append into a put, if this share has its key
// (shard.KindAppend). The list can have written that key only if its sender has guessed the revision. The append wins then.
func (l *batchList) writeAppends(ops []shard.BatchOp) {
	for i := range ops {
		o := &ops[i]
		if o.Kind != shard.KindAppend {
			continue
		}
		key, own := o.StampedKey(l.revision)
		if !own {
			continue
		}
		put := shard.BatchOp{Kind: shard.KindPut, Key: key, Value: o.Value, Lease: o.Lease}
		if w := l.written(key); w != nil {
			*w = put
		} else {
			l.writes = append(l.writes, put)
		}
	}
}
