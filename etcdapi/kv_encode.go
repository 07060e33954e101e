package etcdapi

// The rows of a range are encoded without protobuf's messages, like events (watch_encode.go). For small keys these
// messages take more memory and CPU than the rows themselves.
//
// Invariant: a range holds its rows once. Each page is encoded when it arrives. Either it is copied and dropped, or
// its values are sent from the memory in which they have arrived. A copy costs more than its bytes suggest: while the
// heap grows, the kernel has to map and clear that memory first.

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/mem"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
)

// Field numbers of etcd's RangeResponse.
const (
	fieldRows  = 2
	fieldMore  = 3
	fieldCount = 4
)

const (
	// A value that is not copied needs two buffers, and keeps its whole page in memory. So it has to be large, and
	// such values have to be most of a large page.
	aliasedValueBytesMin = 512
	aliasedPageBytesMin  = 64 << 10
	aliasedPercentMin    = 80
	// countBytesMax is the size of the fields that follow the rows.
	countBytesMax = 2 + 11
)

// rangeTail is the encoding of all of a RangeResponse but its header; see rpc.Call.Tail. Its last buffer is no value.
type rangeTail []mem.SliceBuffer

// takesTail reports whether the response to r goes straight to the caller, and no rate has to look at its rows.
func takesTail(c *rpc.Call, r *pb.RangeRequest) bool {
	return c != nil && c.Method.Name == pb.KV_Range_FullMethodName && c.Paid == nil && !needsSorting(r)
}

// readTail is readRange for a request that takesTail.
func (v *kvView) readTail(ctx context.Context, r *pb.RangeRequest) (t rangeTail, err error) {
	count, more, err := v.readInKeyOrder(ctx, r, func(rows []client.KeyValue, _ bool) error {
		if err := rpc.Reserve(ctx, rowBytes(rows...)); err != nil {
			return err
		}
		t = t.appendRows(rows)
		return nil
	})
	return t.appendCount(count, more), err
}

// appendRows appends a page. The result may alias its values.
func (t rangeTail) appendRows(rows []client.KeyValue) rangeTail {
	size, aliased, aliasedBytes := 0, 0, 0
	for i := range rows {
		size += bytesFieldSize(encodedKeyValueSize(&rows[i]))
		if n := len(rows[i].Value); n >= aliasedValueBytesMin {
			aliased, aliasedBytes = aliased+1, aliasedBytes+n
		}
	}
	if aliasedBytes < max(aliasedPageBytesMin, size/100*aliasedPercentMin) {
		aliased, aliasedBytes = 0, 0
	}
	if buffers := 2*aliased + 1; cap(t)-len(t) < buffers {
		t = slices.Grow(t, len(t)+buffers) // append would grow it by only a quarter
	}
	b := make([]byte, 0, size-aliasedBytes+countBytesMax)
	for i := range rows {
		kv := &rows[i]
		if aliased == 0 || len(kv.Value) < aliasedValueBytesMin {
			b = appendKeyValueField(b, fieldRows, kv)
			continue
		}
		b = appendBeforeValue(b, fieldRows, kv)
		t = append(t, b, kv.Value)
		b = appendNumberField(b[len(b):], fieldLease, uint64(kv.Lease))
	}
	return append(t, b)
}

// appendCount appends the fields that follow the rows.
func (t rangeTail) appendCount(count int64, more bool) rangeTail {
	if count == 0 {
		return t
	}
	if len(t) == 0 {
		t = rangeTail{nil}
	}
	last := &t[len(t)-1]
	if more {
		*last = appendNumberField(*last, fieldMore, 1)
	}
	*last = appendNumberField(*last, fieldCount, uint64(count))
	return t
}
