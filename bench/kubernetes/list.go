package kubernetes

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/bench"
)

// cachePageKeys is the size of the pages in which kube-apiserver fills and checks its watch cache.
const cachePageKeys = 10_000

// volume counts what lists have read. The bytes are those of keys and values.
type volume struct{ objects, bytes atomic.Uint64 }

// listAll reads a whole collection at a revision, or at the newest one if that is 0, and returns which it was.
func (s *step) listAll(ctx context.Context, a *apiserver, c *collection, revision int64, read *volume) (int64, error) {
	request := &pb.RangeRequest{Key: c.start, RangeEnd: c.end, Limit: cachePageKeys, Revision: revision}
	for listed := int64(0); ; {
		p, err := a.readPage(ctx, request, read)
		if err != nil {
			return 0, err
		}
		if request.Revision == 0 {
			request.Revision = p.Header.GetRevision()
		}
		// Kiloraft may end a page before its limit.
		fits := p.More == (p.keys < p.Count) && p.keys <= p.Count && (p.keys > 0 || !p.More)
		if !fits || p.disordered || p.newest > request.Revision {
			s.findings.add(wrongAnswer, 1, "the list of %s at revision %d is wrong after %d keys: its page is out of "+
				"order, is too new, or has %d keys of %d", s.nameOf(c), request.Revision, listed, p.keys, p.Count)
			return request.Revision, nil
		}
		if listed += p.keys; !p.More {
			s.checkCountUnderLoad(c, listed)
			return request.Revision, nil
		}
		request.Key = p.nextKey
	}
}

// readPage is like read, but sends no deadline. It gives up if attempts still fail Config.Timeout after the first has.
func (a *apiserver) readPage(ctx context.Context, request *pb.RangeRequest, read *volume) (*page, error) {
	var giveUpAt time.Duration
	for {
		e := a.pick()
		p := &page{CodecV2: encoding.GetCodecV2(grpcproto.Name), read: read, nextKey: slices.Clone(request.Key)}
		err := p.fetch(ctx, pb.NewKVClient(e.conn), request, a.run.Version == Version137)
		switch {
		case err == nil:
			return p, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case !isTransient(err):
			return nil, plainError(err)
		case giveUpAt == 0:
			giveUpAt = a.run.now() + a.run.Timeout
		}
		a.avoid(e)
		if a.run.now() > giveUpAt || !bench.Sleep(ctx, retryPause) {
			return nil, plainError(err)
		}
		a.run.retries.Add(1)
	}
}

// page summarizes the response to a Range, or all responses to a RangeStream. It is the call's codec, and decodes one
// object at a time into the same buffer. So a list takes only the memory in which gRPC receives a response.
type page struct {
	encoding.CodecV2
	pb.RangeResponse // without Kvs
	read             *volume
	keys             int64
	nextKey          []byte // the least key that may follow
	newest           int64  // the highest mod_revision
	disordered       bool
	buffer           []byte
}

// fetch reads the page. With stream, it reads the whole range instead, unless the store lacks RangeStream.
func (p *page) fetch(ctx context.Context, kv pb.KVClient, request *pb.RangeRequest, stream bool) error {
	if stream {
		whole := &pb.RangeRequest{Key: request.Key, RangeEnd: request.RangeEnd, Revision: request.Revision}
		chunks, err := kv.RangeStream(ctx, whole, grpc.ForceCodecV2(p))
		for err == nil {
			_, err = chunks.Recv()
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if status.Code(err) != codes.Unimplemented {
			return err
		}
	}
	_, err := kv.Range(ctx, request, grpc.ForceCodecV2(p))
	return err
}

func (p *page) Unmarshal(data mem.BufferSlice, response any) error {
	const kvsField = 2
	r := data.Reader()
	defer r.Close()
	_, wrapped := response.(*pb.RangeStreamResponse) // its only field is a RangeResponse
	for r.Remaining() > 0 {
		tag, tagErr := binary.ReadUvarint(r)
		value, err := binary.ReadUvarint(r) // all fields are varints, or begin with their length
		if err := errors.Join(tagErr, err); err != nil {
			return err
		}
		if wrapped {
			wrapped = false
			continue
		}
		number, kind := protowire.DecodeTag(tag)
		p.buffer = binary.AppendUvarint(binary.AppendUvarint(p.buffer[:0], tag), value)
		head := len(p.buffer)
		if kind == protowire.BytesType {
			if value > uint64(r.Remaining()) {
				return io.ErrUnexpectedEOF
			}
			p.buffer = slices.Grow(p.buffer, int(value))[:head+int(value)]
			_, _ = io.ReadFull(r, p.buffer[head:]) // r has that many bytes
		}
		if number == kvsField {
			err = p.add(p.buffer[head:])
		} else {
			err = proto.UnmarshalOptions{Merge: true}.Unmarshal(p.buffer, &p.RangeResponse)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *page) add(encoded []byte) error {
	var kv mvccpb.KeyValue
	if err := fillKeyValue(&kv, encoded); err != nil {
		return err
	}
	p.keys++
	p.newest = max(p.newest, kv.ModRevision)
	p.disordered = p.disordered || bytes.Compare(kv.Key, p.nextKey) < 0
	p.nextKey = append(append(p.nextKey[:0], kv.Key...), 0)
	p.read.objects.Add(1)
	p.read.bytes.Add(uint64(len(kv.Key) + len(kv.Value)))
	return nil
}
