package etcdapi

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
)

// fieldRangeResponse is the field number of the only field of etcd's RangeStreamResponse.
const fieldRangeResponse = 1

// RangeStream implements pb.KVServer. It holds one page at a time, unless it has to sort.
func (s *kvService) RangeStream(r *pb.RangeRequest, stream pb.KV_RangeStreamServer) error {
	if err := checkRangeStream(r); err != nil {
		return err
	}
	ctx := stream.Context()
	if r.SortTarget != pb.RangeRequest_KEY { // etcd accepts a target without an order
		response, err := s.Range(ctx, r)
		if err != nil {
			return err
		}
		return stream.Send(&pb.RangeStreamResponse{RangeResponse: response})
	}
	v, header, err := s.viewFor(ctx, r)
	if err != nil {
		return err
	}
	pages := pageStream{view: &v, stream: stream, header: s.header(header), rest: r}
	return rpc.CollectPages(ctx, func() (bool, error) {
		before := pages.sent
		err := pages.sendRest(ctx)
		return pages.sent > before, err
	})
}

// pageStream sends a range in order of key. If the node has no memory for a page, it can go on from there later.
type pageStream struct {
	view   *kvView
	stream pb.KV_RangeStreamServer
	header *pb.ResponseHeader

	rest    *pb.RangeRequest // what was not sent at the last call of sendRest
	sent    int64            // rows
	skipped int64            // rows before rest
	lastKey []byte           // that was sent
}

// sendRest sends the pages that are left. The last response has the header and the count.
func (p *pageStream) sendRest(ctx context.Context) (err error) {
	p.skipSent()
	final := &pb.RangeResponse{Header: p.header}
	final.Count, final.More, err = p.view.readInKeyOrder(ctx, p.rest, func(rows []client.KeyValue, last bool) error {
		if last {
			return p.view.s.addRows(ctx, final, rows)
		}
		return p.sendPage(ctx, rows)
	})
	if err != nil {
		return err
	}
	final.Count += p.skipped
	return p.stream.Send(&pb.RangeStreamResponse{RangeResponse: final})
}

// skipSent takes the rows that were sent out of rest. They never exhaust its limit, because the last page is not among them.
func (p *pageStream) skipSent() {
	if p.sent == p.skipped {
		return
	}
	p.rest = proto.CloneOf(p.rest)
	if p.rest.Key = keyAfter(p.lastKey); p.rest.Limit > 0 {
		p.rest.Limit -= p.sent - p.skipped
	}
	p.skipped = p.sent
}

func (p *pageStream) sendPage(ctx context.Context, rows []client.KeyValue) error {
	if err := rpc.Reserve(ctx, rowBytes(rows...)); err != nil {
		return err
	}
	response := &pb.RangeStreamResponse{}
	if c := rpc.CallOf(ctx); c != nil && c.Paid == nil {
		c.Tail = rangeTail(nil).appendRows(rows).asStreamResponse()
	} else { // a rate has to look at the rows
		response.RangeResponse = &pb.RangeResponse{Kvs: toKeyValues(rows)}
	}
	if err := p.stream.Send(response); err != nil {
		return err
	}
	p.sent, p.lastKey = p.sent+int64(len(rows)), append(p.lastKey[:0], rows[len(rows)-1].Key...)
	return nil
}

// asStreamResponse returns the encoding of a RangeStreamResponse with the rows of t.
func (t rangeTail) asStreamResponse() rangeTail {
	size := 0
	for _, b := range t {
		size += len(b)
	}
	head := protowire.AppendVarint(protowire.AppendTag(nil, fieldRangeResponse, protowire.BytesType), uint64(size))
	if len(t[len(t)-1]) == 0 {
		t = t[:len(t)-1]
	}
	return slices.Insert(t, 0, head)
}
