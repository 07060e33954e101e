package etcdapi

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/ordered"
)

const (
	// Most ranges end within their first page. Later pages double, are paced, and reserve their memory while they are read.
	firstPageBytes   = 128 << 10
	largestPageBytes = 1 << 20
	// rowOverheadBytes is the memory of a row besides its key and value.
	rowOverheadBytes = 136
	// getsAtOnce bounds the values that a request reads before it reserves memory for them.
	getsAtOnce = 8
	// batchedGetsMin is the number of keys from which on a batch reads them faster than single gets do.
	batchedGetsMin = 64
	// modestLimit is twice the rows of a page of Kubernetes.
	modestLimit = 1000
)

// kvView is the state of all keys at a revision. It belongs to one request.
type kvView struct {
	s *kvService
	// at is 0 for the latest state. That may change between two reads.
	at client.Revision
	// nearby says that the client has named the revision, and will probably read at it again. So the node's own
	// replicas serve the reads, even if they have to ask their leaders first.
	nearby bool
	// unclosed says that closeReplicas has yet to be called.
	unclosed bool
	// keysOnly says that the request needs no value of a single key, so gets may omit them.
	keysOnly bool
	// tentative says that a write will check what gets return; see client.Tentative.
	tentative bool
	loaded    map[string]client.KeyValue // Revision is 0 if the key has no value

	// In a transaction:
	reserved int // bytes, until close
	overlay  kvOverlay
	ahead    *prefetch
}

// kvOverlay is what the operations of a transaction have written so far. Only readRange shows it.
type kvOverlay struct {
	written keySet                       // by puts and deletes
	puts    ordered.Map[client.KeyValue] // of KeyMeta they have only the lease
	deleted keySet                       // it has no key of puts (checkWrites)
	counted map[kvRead]int64             // the keys that written spans had before
}

func (o *kvOverlay) putsIn(keys keySpan) iter.Seq[client.KeyValue] {
	if keys.kind == noKeys {
		return func(func(client.KeyValue) bool) {}
	}
	return o.puts.Range(keys.bounds())
}

func (o *kvOverlay) touches(keys keySpan) bool { return o.written.overlaps(keys) }

// add adds the writes of a step.
func (o *kvOverlay) add(step *txnStep, revision client.Revision) {
	if !step.isWrite() {
		return
	}
	o.written.add(step.keys)
	if put := &step.put; step.isPut() {
		meta := client.KeyMeta{Lease: put.Lease}
		o.puts.Set(put.Key, client.KeyValue{Key: put.Key, Value: put.Value, Revision: revision, KeyMeta: meta})
	} else {
		o.deleted.add(step.keys)
	}
}

func rowBytes(rows ...client.KeyValue) (bytes int) {
	for i := range rows {
		bytes += len(rows[i].Key) + len(rows[i].Value) + rowOverheadBytes
	}
	return bytes
}

// hold reserves the memory of rows until close.
func (v *kvView) hold(ctx context.Context, rows ...client.KeyValue) error {
	bytes := rowBytes(rows...)
	err := rpc.Reserve(ctx, bytes)
	if err == nil {
		v.reserved += bytes
	}
	return err
}

// close releases what the view has reserved.
func (v *kvView) close(ctx context.Context) {
	v.endPrefetch(ctx)
	rpc.Release(ctx, v.reserved)
	v.loaded, v.reserved = nil, 0
}

func (v *kvView) getOptions() (options []client.CallOption) {
	if v.at != 0 {
		options = append(options, client.AtRevision(v.at))
	}
	if v.nearby {
		options = append(options, client.Stale())
	}
	if v.keysOnly {
		options = append(options, client.WithoutValue())
	}
	if v.tentative {
		options = append(options, client.Tentative())
	}
	return options
}

// load reads those spans that are single keys side by side, and keeps them for get. It leaves them to expect if
// they are many, and no batch can read them.
func (v *kvView) load(ctx context.Context, spans []keySpan) error {
	var keys [][]byte
	for _, span := range spans {
		if _, ok := v.loaded[string(span.start)]; !ok && span.kind == oneKey {
			keys = append(keys, span.start)
		}
	}
	slices.SortFunc(keys, bytes.Compare) // neighbours share a shard
	keys = slices.CompactFunc(keys, bytes.Equal)
	for v.at == 0 && len(keys) >= batchedGetsMin {
		rows, err := v.s.getLatest(ctx, keys[:min(len(keys), shard.BatchOpsMax)])
		if err != nil {
			break // mostly the values are too large for a batch; the gets meet any error that lasts
		}
		if err := v.keep(ctx, rows); err != nil {
			return err
		}
		keys = keys[len(rows):]
	}
	if len(keys) == 0 || len(keys) > getsAtOnce {
		return nil
	}
	rows, err := v.s.client.MultiGet(ctx, keys, v.getOptions()...)
	if err != nil {
		return err
	}
	return v.keep(ctx, rows)
}

func (v *kvView) isLoaded(keys keySpan) bool {
	_, ok := v.loaded[string(keys.start)]
	return ok && keys.kind == oneKey
}

// getLatest reads keys with one batch, whose limit on bytes bounds the memory. A batch cannot read at a revision.
func (s *kvService) getLatest(ctx context.Context, keys [][]byte) ([]client.KeyValue, error) {
	gets := make([]client.BatchOp, len(keys))
	for i, key := range keys {
		gets[i] = client.GetOp(key)
	}
	res, err := s.client.Batch(ctx, client.BatchRequest{Then: gets})
	rows := make([]client.KeyValue, len(res.Results))
	for i := range rows {
		rows[i] = res.Results[i].KeyValue
	}
	return rows, err
}

// keep holds the memory of rows, and remembers them for get.
func (v *kvView) keep(ctx context.Context, rows []client.KeyValue) error {
	if err := v.hold(ctx, rows...); err != nil {
		return err
	}
	for _, kv := range rows {
		v.remember(kv)
	}
	return nil
}

func (v *kvView) remember(kv client.KeyValue) {
	if v.loaded == nil {
		v.loaded = make(map[string]client.KeyValue)
	}
	v.loaded[string(kv.Key)] = kv
}

// fetch reads a key and keeps it for get, unless that has been done.
func (v *kvView) fetch(ctx context.Context, key []byte, options ...client.CallOption) error {
	if _, ok := v.loaded[string(key)]; ok {
		return nil
	}
	kv, err := v.s.client.Get(ctx, key, append(v.getOptions(), options...)...)
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return err
	}
	kv.Key = key
	v.remember(kv)
	return nil
}

// get returns a key, with Revision 0 if it has no value.
func (v *kvView) get(ctx context.Context, key []byte) (client.KeyValue, error) {
	if kv, ok := v.loaded[string(key)]; ok || len(key) > client.KeyBytesMax {
		return kv, nil
	}
	if res, ok := v.readExpected(ctx, keyRead, kvScan{keys: spanOf(key, nil)}); ok {
		if len(res.rows) == 0 {
			return client.KeyValue{}, res.err
		}
		return res.rows[0], nil
	}
	kv, err := v.s.client.Get(ctx, key, v.getOptions()...)
	if errors.Is(err, client.ErrNotFound) {
		err = nil
	}
	return kv, err
}

// kvScan selects rows in order of key.
type kvScan struct {
	keys              keySpan
	limit             int64 // rows; 0 or less: all
	reverse, keysOnly bool
	counted           bool        // if the first page is read ahead and more follow, all keys are counted with it
	isFull            func() bool // ends the scan before its limit; may be nil
}

// pageVisitor takes a page, which is not empty. It reserves memory for what it keeps. If last is set no other page follows. An error
// ends the scan.
type pageVisitor func(rows []client.KeyValue, last bool) error

// scan reads one page after the other. It returns the keys that the limit has cut off. They may all be without a value.
func (v *kvView) scan(ctx context.Context, o kvScan, visit pageVisitor) (rest keySpan, err error) {
	for pageBytes := firstPageBytes; o.keys.kind != noKeys; pageBytes = min(2*pageBytes, largestPageBytes) {
		rows, more, err := v.readPage(ctx, o, pageBytes)
		if err != nil || len(rows) == 0 {
			return rest, err
		}
		if !more {
			return rest, visit(rows, true)
		}
		o.keys = o.keys.after(rows[len(rows)-1].Key, o.reverse)
		o.limit = max(o.limit, 0) - int64(len(rows))
		if err := visit(rows, o.limit == 0); err != nil || o.limit == 0 || (o.isFull != nil && o.isFull()) {
			return o.keys, err
		}
		if o.keys.kind != noKeys {
			v.closeReplicas(ctx, o.keys)
		}
	}
	return rest, nil
}

func (v *kvView) readPage(ctx context.Context, o kvScan, pageBytes int) (rows []client.KeyValue, more bool, err error) {
	if o.keys.kind == oneKey {
		kv, err := v.get(ctx, o.keys.start)
		if kv.Revision == 0 {
			return nil, false, err
		}
		if o.keysOnly {
			kv.Value = nil
		}
		return []client.KeyValue{kv}, false, nil
	}
	if pageBytes == firstPageBytes {
		if res, ok := v.readExpected(ctx, firstPageRead, o); ok {
			return slices.Clone(res.rows), res.more, res.err
		}
	}
	done, err := v.s.reserveRead(ctx, pacerOf(o, pageBytes))
	if err != nil {
		return nil, false, err
	}
	defer done()
	if pageBytes > firstPageBytes {
		if err := rpc.Reserve(ctx, pageBytes); err != nil {
			return nil, false, err
		}
		defer rpc.Release(ctx, pageBytes)
	}
	rows, resume, err := v.s.client.ScanPage(ctx, client.ScanOptions{Start: o.keys.start, End: o.keys.end, Revision: v.at, Reverse: o.reverse, KeysOnly: o.keysOnly,
		Limit: int(min(max(o.limit, 0), shard.PageRowsMax)), PageRows: pageBytes / rowOverheadBytes, PageBytes: pageBytes,
		Stale: v.nearby})
	return rows, resume != nil, err
}

func pacerOf(o kvScan, pageBytes int) admission.PacerID {
	switch {
	case pageBytes == firstPageBytes:
		return admission.NoPacer
	case o.limit > 0 && o.limit <= modestLimit:
		return admission.LimitedPages
	}
	return admission.LargePages
}

// hasKey reports whether a key of a span has a value.
func (v *kvView) hasKey(ctx context.Context, span keySpan) (found bool, err error) {
	_, err = v.scan(ctx, kvScan{keys: span, limit: 1, keysOnly: true}, func([]client.KeyValue, bool) error {
		found = true
		return nil
	})
	return found, err
}
