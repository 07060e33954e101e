package etcdapi

// The rows of a range are encoded without protobuf's messages, like events (watch_encode.go). For small keys these
// messages take more memory and CPU than the rows themselves.

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/server/internal/rpc"
	"github.com/kiloraft/kiloraft/server/internal/rpc/admission"
)

// Field numbers of etcd's RangeResponse.
const (
	fieldRows  = 2
	fieldMore  = 3
	fieldCount = 4
)

// rangeTail is all of a RangeResponse but its header. It implements rpc.TailedMessage.
type rangeTail struct {
	pages       [][]client.KeyValue
	more, count uint64
}

// takesTail reports whether the response to r goes straight to the caller, and no rate has to look at its rows.
func takesTail(c *rpc.Call, r *pb.RangeRequest) bool {
	return c != nil && c.Method.Name == pb.KV_Range_FullMethodName && c.Paid == nil && !needsSorting(r)
}

// readTail is readRange for a request that takesTail.
func (v *kvView) readTail(ctx context.Context, r *pb.RangeRequest) (*rangeTail, error) {
	t := &rangeTail{}
	count, more, err := v.readInKeyOrder(ctx, r, func(rows []client.KeyValue, _ bool) error {
		t.pages = append(t.pages, rows)
		return rpc.Reserve(ctx, rowBytes(rows...))
	})
	if t.count = uint64(count); more {
		t.more = 1
	}
	return t, err
}

func (t *rangeTail) TailMemory() *admission.Reservation { return nil }

func (t *rangeTail) TailSize() int {
	size := numberFieldSize(t.more) + numberFieldSize(t.count)
	for _, rows := range t.pages {
		for i := range rows {
			size += bytesFieldSize(encodedKeyValueSize(&rows[i]))
		}
	}
	return size
}

func (t *rangeTail) AppendTail(b []byte) []byte {
	for _, rows := range t.pages {
		for i := range rows {
			b = appendKeyValueField(b, fieldRows, &rows[i])
		}
	}
	return appendNumberField(appendNumberField(b, fieldMore, t.more), fieldCount, t.count)
}
