package lessor

// Before cluster version 6 a batch names each key that it deletes. So the keys of a large lease are deleted page by page, at several
// revisions.

import (
	"bytes"
	"sort"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// deletePage deletes the keys that a page has of one lease, and lets the pass go on.
//
// If the lease has another page, the last transaction may not be full. Its keys are found again with that page. A pass
// of the large lane that would not advance so keeps them, and the lane, until they fill a transaction.
func (t *term) deletePage(n *lane, p *pass, found *page, keys []shard.LeasedKey, done func()) {
	transactions := divide(append(p.leftOver, keys...), found.spans)
	p.from, p.leftOver = nil, nil
	if found.next.Lease == p.lease.id {
		p.from = bytes.Clone(found.next.Key)
		switch last := len(transactions) - 1; {
		case last == 0 && n == &t.large:
			transactions, p.leftOver = nil, transactions[0]
		case last >= 0:
			transactions, p.from = transactions[:last], bytes.Clone(transactions[last][0].Key)
		}
	}
	waiting := len(transactions) + 1
	deleted := func(revision shard.Revision, err error) {
		p.noteDeletes(revision, err)
		if waiting--; waiting == 0 {
			t.continuePass(p)
			done()
		}
	}
	for _, keys := range transactions {
		t.cfg.KV.DoWith(deleteCommand(keys, found.closed), router.Options{Timeout: deleteTimeout}, func(res shard.Result, err error) {
			t.submit(func() { deleted(res.Revision, err) })
		})
	}
	deleted(0, nil)
}

// divide divides keys into as few transactions as their limits allow. Keys and the spans of the shards are in order.
// Bytes need no count: shard.BatchOpsMax of the longest keys fit a request.
func divide(keys []shard.LeasedKey, spans []shard.Span) (transactions [][]shard.LeasedKey) {
	first, shards, lastShard := 0, 0, -1
	for i, k := range keys {
		if at := sort.Search(len(spans), func(n int) bool { return bytes.Compare(k.Key, spans[n].Start) < 0 }); at != lastShard {
			shards, lastShard = shards+1, at
		}
		if i-first == shard.BatchOpsMax || shards > shard.TransactionShardsMax {
			transactions = append(transactions, keys[first:i])
			first, shards = i, 1
		}
	}
	if first < len(keys) {
		transactions = append(transactions, keys[first:])
	}
	return transactions
}
