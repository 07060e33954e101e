package machine

import (
	"bytes"
	"slices"
	"sort"

	"github.com/kiloraft/kiloraft/shard"
)

// batchList carries out a list of a batch on the state at a revision, without changing that. Each
// operation sees what those before it have written. No key is written twice: Command.Check refuses
// such lists, except for deleted ranges, which pass over the keys that the list has written.
type batchList struct {
	m  *Machine
	at shard.Revision
	// revision is that of the writes, which appends need. It is 0 if only the results are used.
	revision shard.Revision

	writes    []shard.BatchOp // puts, sums and deletes of different keys
	results   []shard.Result
	refusal   error // ends the list; its results and writes do not count
	addFailed bool  // ends the list; its writes do not count

	places map[string]int // of the first writes, by key; filled by the first look-up after them
	puts   []int          // the places of all puts and adds in the list, in order of key; filled by the first scan
	size   shard.BatchSize
}

func (l *batchList) run(ops []shard.BatchOp) (err error) {
	l.results = make([]shard.Result, len(ops))
	for i := range ops {
		o, res := &ops[i], &l.results[i]
		switch o.Kind {
		case shard.KindPut, shard.KindDelete:
			l.writes = append(slices.Grow(l.writes, len(ops)-i), *o)
			res.Revision = shard.OwnRevision
		case shard.KindAdd:
			err = l.add(o, res)
		case shard.KindDeleteAll: // a sweep deletes the keys
			res.Revision = shard.OwnRevision
		case shard.KindAppend: // it follows the other operations
			res.Revision = shard.OwnRevision
		case shard.KindDeleteLeased:
			err = l.deleteLeased(o, res)
		case shard.KindDeleteIfPresent:
			err = l.deleteIfPresent(o, res)
		case shard.KindGet:
			err = l.get(o, res)
		case shard.KindScan:
			err = l.scan(o, l.putsBefore(ops, i), res)
		case shard.KindDeleteRange:
			err = l.deleteRange(o, res)
		}
		if err != nil || l.refusal != nil || l.addFailed {
			return err
		}
	}
	if l.revision != 0 {
		l.writeAppends(ops)
	}
	return nil
}

// written returns what the list has done to a key, or nil.
func (l *batchList) written(key []byte) *shard.BatchOp {
	if len(l.writes) == 0 {
		return nil
	}
	if l.places == nil {
		l.places = make(map[string]int, len(l.writes))
	}
	for i := len(l.places); i < len(l.writes); i++ {
		l.places[string(l.writes[i].Key)] = i
	}
	if i, ok := l.places[string(key)]; ok {
		return &l.writes[i]
	}
	return nil
}

func (l *batchList) get(o *shard.BatchOp, res *shard.Result) error {
	if w := l.written(o.Key); w != nil {
		if !w.StoresValue() {
			return nil
		}
		meta, err := l.metaAfter(w)
		*res = shard.Result{Found: true, Value: bytes.Clone(w.Value), Revision: shard.OwnRevision, KeyMeta: meta}
		return err
	}
	v, err := l.m.valueVersionAt(o.Key, l.at)
	if err != nil || v.rev == 0 || !l.count(0, len(v.value)) {
		return err
	}
	*res = shard.Result{Found: true, Value: bytes.Clone(v.value), Revision: v.rev, KeyMeta: v.header.KeyMeta}
	return nil
}

// metaAfter returns what a put of the list will record.
func (l *batchList) metaAfter(put *shard.BatchOp) (shard.KeyMeta, error) {
	before, err := l.m.valueVersionAt(put.Key, l.at)
	return before.header.AfterPut(shard.OwnRevision, put.Lease), err
}

// count adds to what the batch has read, and refuses it if that is too much for an answer.
func (l *batchList) count(rows, bytes int) bool {
	l.size.Rows += uint64(rows)
	l.size.Bytes += uint64(bytes)
	l.refusal = l.size.Refusal()
	return l.refusal == nil
}

// scan merges the rows of the state with those that the list has put.
func (l *batchList) scan(o *shard.BatchOp, puts []shard.Row, res *shard.Result) error {
	limit := int(o.Limit)
	if limit == 0 {
		limit = shard.PageRowsMax
	}
	state := l.m.rows(rowOptions{span: shard.Span{Start: o.Key, End: o.End}, at: l.at, reverse: o.Reverse, keysOnly: o.KeysOnly, expected: uint64(limit) + 1})
	row, err := l.nextUnwritten(state)
	for err == nil && (row != nil || len(puts) > 0) {
		next := row
		if row == nil || len(puts) > 0 && (bytes.Compare(puts[0].Key, row.Key) < 0) != o.Reverse {
			next, puts = &puts[0], puts[1:]
		}
		if o.Limit != 0 && len(res.Rows) == limit {
			if res.Resume = next.Key; o.Reverse {
				res.Resume = res.Rows[limit-1].Key
			}
			return nil
		}
		if !l.count(1, len(next.Key)+len(next.Value)) {
			return nil
		}
		if next == row {
			row, err = l.nextUnwritten(state)
		} else {
			next.Value = bytes.Clone(next.Value)
			next.KeyMeta, err = l.metaAfter(l.written(next.Key))
		}
		res.Rows = append(res.Rows, *next)
	}
	return err
}

// putsBefore returns what the list has put into the range of the scan at a place: in the scan's order, and up to one
// row beyond its limit. The rows have no KeyMeta, and their values are those of the list.
func (l *batchList) putsBefore(ops []shard.BatchOp, place int) (rows []shard.Row) {
	if l.puts == nil {
		l.puts = []int{}
		for i := range ops {
			if ops[i].StoresValue() && ops[i].End == nil {
				l.puts = append(l.puts, i)
			}
		}
		slices.SortFunc(l.puts, func(a, b int) int { return bytes.Compare(ops[a].Key, ops[b].Key) })
	}
	seek := func(key []byte) int {
		return sort.Search(len(l.puts), func(i int) bool { return bytes.Compare(key, ops[l.puts[i]].Key) <= 0 })
	}
	o := &ops[place]
	first, end := seek(o.Key), seek(o.End)
	for i := 0; i < end-first && (o.Limit == 0 || uint64(len(rows)) <= o.Limit); i++ {
		put := l.puts[first+i]
		if o.Reverse {
			put = l.puts[end-1-i]
		}
		if put > place {
			continue
		}
		row := shard.Row{Key: bytes.Clone(ops[put].Key), Revision: shard.OwnRevision}
		if !o.KeysOnly {
			row.Value = l.written(row.Key).Value
		}
		rows = append(rows, row)
	}
	return rows
}

// nextUnwritten returns the next row whose key the list has not written, or nil at the end.
func (l *batchList) nextUnwritten(rows *rowIterator) (*shard.Row, error) {
	for {
		row, err := rows.next()
		if row == nil || err != nil || l.written(row.Key) == nil {
			return row, err
		}
	}
}

func (l *batchList) deleteRange(o *shard.BatchOp, res *shard.Result) error {
	rows := l.m.rows(rowOptions{span: shard.Span{Start: o.Key, End: o.End}, at: l.at, keysOnly: true, expected: shard.DeleteRangeMax + 1})
	first := len(l.writes)
	for {
		row, err := l.nextUnwritten(rows)
		if err != nil {
			return err
		}
		if row == nil {
			break
		}
		l.size.Deleted++
		if l.refusal = l.size.Refusal(); l.refusal != nil {
			return nil
		}
		l.writes = append(l.writes, deleteValue(row.Key, row.Revision))
	}
	if res.Count = uint64(len(l.writes) - first); res.Count > 0 {
		res.Revision = shard.OwnRevision
	}
	return nil
}

func (l *batchList) deleteIfPresent(o *shard.BatchOp, res *shard.Result) error {
	v, err := l.m.valueVersionAt(o.Key, l.at)
	if err == nil && v.rev != 0 {
		l.writes = append(l.writes, deleteValue(o.Key, v.rev))
		res.Revision = shard.OwnRevision
	}
	return err
}

// deleteLeased deletes a key of a lease that has ended. Since the key was found it may have been put again:
// with another lease, with none, or with a new lease of the same ID.
func (l *batchList) deleteLeased(o *shard.BatchOp, res *shard.Result) error {
	v, err := l.m.valueVersionAt(o.Key, l.at)
	if err != nil || v.rev == 0 {
		return err
	}
	if v.header.Lease == o.Lease && v.attachedAt() <= o.Revision {
		l.writes = append(l.writes, deleteValue(o.Key, v.rev))
		*res = shard.Result{Revision: shard.OwnRevision, Count: 1}
	}
	return nil
}
