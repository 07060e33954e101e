package etcdapi

import (
	"bytes"
	"context"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/kiloraft/kiloraft/client"
)

// countCache remembers how many keys a paginated list has left.
//
// Every page reports the number of keys up to the end of the range. A count asks every shard of its range, so a list
// whose pages all counted would cost pages times shards. So the first page counts, and later ones subtract. Clients spread their pages
// over the nodes: a node counts the keys that others have served since its own last page.
//
// An entry never becomes wrong, because the state at a revision does not change.
type countCache = *lru.Cache[listID, listRest]

type listID struct {
	at  client.Revision
	end string
}

type listRest struct {
	start []byte
	keys  int64
}

const countCacheLists = 512

func newCountCache() countCache {
	c, _ := lru.New[listID, listRest](countCacheLists) // fails only for a size below 1
	return c
}

// wideCountShards is the number of shards above which a count is a bulk read (pacer.go).
const wideCountShards = 16

// count returns how many keys of a span have a value.
func (v *kvView) count(ctx context.Context, keys keySpan) (int64, error) {
	if keys.kind == noKeys {
		return 0, nil
	}
	done, err := reserveScanSlot(ctx)
	if err != nil {
		return 0, err
	}
	defer done()
	start, end := keys.bounds()
	if spans := v.s.cfg.SpansShards; spans != nil && spans(start, end, wideCountShards) {
		paced, err := v.s.wideCounts.take(ctx)
		if err != nil {
			return 0, err
		}
		defer paced()
	}
	return v.s.client.Count(ctx, start, end, v.at)
}

// countRest is count for what follows a page of a list. The page begins at start and has a number of rows.
func (v *kvView) countRest(ctx context.Context, start []byte, rows int64, rest keySpan) (keys int64, err error) {
	id := listID{v.at, string(rest.end)}
	if earlier, ok := v.s.counts.Get(id); ok && bytes.Compare(earlier.start, start) <= 0 {
		var between int64
		between, err = v.count(ctx, spanBetween(earlier.start, start))
		keys = earlier.keys - between - rows
	} else {
		keys, err = v.count(ctx, rest)
	}
	if err == nil && keys > 0 {
		v.s.counts.Add(id, listRest{rest.start, keys})
	}
	return keys, err
}
