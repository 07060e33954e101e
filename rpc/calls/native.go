package calls

// A get of Kiloraft's own client costs a node only a few microseconds, because many share a frame. A record for each
// would add a tenth or more. So of the small requests in a frame one of each kind is drawn, and stands for the others.
// The calls and request bytes of a method are exact. The rest is an estimate unless requests come one at a time. A
// request whose client has sampled it for a trace always has a record of its own.

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/rpc/tracing"
	"github.com/kiloraft/kiloraft/shard"
)

// sampledRequestsMax bounds the requests for which one stands.
const sampledRequestsMax = 64

var smallKinds = [...]shard.Kind{shard.KindGet, shard.KindPut, shard.KindDelete, shard.KindBatch}

var nativeMethods = func() (names [256]string) {
	for kind := range names {
		names[kind] = "native/" + shard.Kind(kind).Name()
	}
	return names
}()

// Reply takes a response to a request of a NativeStream.
type Reply = func(shard.Response)

// NativeStream records the requests of one stream of Kiloraft's own client. A nil one records nothing.
type NativeStream struct {
	watches Record
	pending []shard.Request // decoded, and not executed yet
}

// OpenNativeStream returns a stream, which the caller closes.
func (r *Recorder) OpenNativeStream(caller Caller) *NativeStream {
	s := new(NativeStream)
	s.watches.Begin(r, nativeMethods[shard.KindWatch], Waiting)
	s.watches.Identified(caller)
	return s
}

// Close ends the count of the stream's watches.
func (s *NativeStream) Close() { s.watches.End(context.Background(), codes.OK) }

// sample is the request of a frame that stands for those of its kind.
type sample struct{ position, calls, bytes int }

// Execute passes each request of a frame to execute, with a function that calls reply. One goroutine calls it.
func (s *NativeStream) Execute(frame []byte, execute func(shard.Request, Reply), reply Reply) error {
	if s == nil {
		return shard.DecodeRequests(frame, func(q shard.Request) { execute(q, reply) })
	}
	defer s.executePending(execute, reply)
	return shard.DecodeRequests(frame, func(q shard.Request) {
		s.pending = append(s.pending, q)
		if len(s.pending) == sampledRequestsMax || s.watches.recorder.logsAll.Load() {
			s.executePending(execute, reply)
		}
	})
}

func (s *NativeStream) executePending(execute func(shard.Request, Reply), reply Reply) {
	samples := s.drawSamples()
	for _, q := range s.pending {
		drawn := &sample{calls: 1, bytes: len(q.Command)}
		if i := s.smallKindOf(&q); i >= 0 {
			drawn = &samples[i]
		}
		if drawn.position == 0 {
			execute(q, s.record(&q, drawn, reply))
		} else {
			execute(q, reply)
		}
		drawn.position--
	}
	clear(s.pending)
	s.pending = s.pending[:0]
}

// smallKindOf returns an index of smallKinds, or -1 if the request needs a record of its own.
func (s *NativeStream) smallKindOf(q *shard.Request) int {
	if len(q.Command) == 0 || s.watches.recorder.cfg.Spans.Samples(q.TraceParent) {
		return -1
	}
	return slices.Index(smallKinds[:], shard.Kind(q.Command[0]))
}

func (s *NativeStream) drawSamples() (samples [len(smallKinds)]sample) {
	for _, q := range s.pending {
		if i := s.smallKindOf(&q); i >= 0 {
			samples[i].calls++
			samples[i].bytes += len(q.Command)
		}
	}
	for i := range samples {
		samples[i].position = rand.IntN(max(samples[i].calls, 1))
	}
	return samples
}

// record begins the record of a request, and returns a reply that continues it.
func (s *NativeStream) record(q *shard.Request, drawn *sample, reply Reply) Reply {
	var c shard.Command
	if shard.DecodeCommand(q.Command, &c) != nil {
		return reply
	}
	request, method := Request{Calls: drawn.calls, Bytes: drawn.bytes}, nativeMethods[c.Kind]
	request.takeKeys(&c)
	switch {
	case c.Kind == shard.KindWatch:
		return s.recordWatch(int64(q.ID), request, reply)
	case c.Kind == shard.KindWatchControl:
		if c.Cancel {
			s.watches.CloseWatch(int64(q.ID))
		}
		return reply
	case c.Kind == shard.KindScan && c.System():
		method = "native/lookup" // of shards
	}
	r, compares := new(Record), len(c.Compares) > 0
	r.Begin(s.watches.recorder, method, Unary)
	r.Identified(s.watches.caller)
	r.Received(request)
	ctx := context.Background()
	if q.TraceParent != "" && s.watches.recorder.cfg.Spans != nil {
		ctx = metadata.NewIncomingContext(ctx, metadata.Pairs(tracing.Header, q.TraceParent))
	}
	return func(p shard.Response) {
		r.addResponse(Response{Bytes: p.Result.Bytes(), CompareFailed: compares && p.Err == nil && !p.Result.Found})
		reply(p)
		r.End(ctx, codeOf(p.Err))
	}
}

func (s *NativeStream) recordWatch(id int64, request Request, reply Reply) Reply {
	s.watches.Received(request)
	s.watches.OpenWatch(id, request.Key)
	return func(p shard.Response) {
		if p.Err != nil {
			s.watches.CloseWatch(id)
		} else if size := p.Result.Bytes(); size > 0 {
			s.watches.addResponse(Response{Bytes: size, Watch: id})
		}
		reply(p)
	}
}

// takeKeys copies the keys, or else they would keep their frame in memory.
func (q *Request) takeKeys(c *shard.Command) {
	key := c.RoutingKey()
	if c.Kind.IsRange() {
		key = c.Start
	}
	if len(key) == 0 || key[0] != shard.UserKeyspace || c.Kind.IsAboutRestore() {
		return
	}
	q.Key, q.End, q.Access = cutUserKey(key), cutUserKey(c.End), auth.Read
	if c.MayWrite() {
		q.Access = auth.Write
	}
}

func cutUserKey(full []byte) []byte { return copyStart(full[min(1, len(full)):]) }

// codeOf takes a redirection for no error: the client follows it by itself.
func codeOf(err error) codes.Code {
	_, notLeader := errors.AsType[*shard.NotLeaderError](err)
	_, wrongShard := errors.AsType[*shard.WrongShardError](err)
	if err == nil || notLeader || wrongShard {
		return codes.OK
	}
	if err == shard.ErrBusy { // a status would cost more than the refusal
		return codes.ResourceExhausted
	}
	return status.Code(api.Status(err))
}
