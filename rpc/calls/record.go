package calls

import (
	"bytes"
	"context"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/kiloraft/kiloraft/access/auth"
)

// epoch makes a reading of the clock half as expensive: time.Since reads only the monotonic one.
var epoch = time.Now()

// Now returns the time by the clock of all records.
func Now() time.Duration { return time.Since(epoch) }

// Kind says how the calls of a method count.
type Kind uint8

const (
	// Unary calls count when they end, with their time. Their response may have several messages.
	Unary Kind = iota
	// Waiting calls are open for as long as other clients like, or their own. So they are never slow, and each message
	// counts at once.
	Waiting
)

// Stage is a part of a call's time. What no stage has was spent at the shards.
type Stage uint8

const (
	receive  Stage = iota // reading and decoding the request
	Throttle              // waiting behind other calls
	Revision              // asking the meta shard for the revision to read at
	send                  // encoding and queueing responses
	stages
)

// Caller is who makes a call. Each field may be empty.
type Caller struct {
	Address           net.Addr
	User, Certificate string
}

// Request describes a request.
type Request struct {
	Key, End []byte      // of its first operation, in etcd's notation
	Access   auth.Access // of all its operations
	Calls    int         // for which it stands: 1, unless it is a sample
	Bytes    int         // of all of these
}

// Add adds the request's next operation.
func (q *Request) Add(o auth.Operation) {
	if q.Access == 0 {
		q.Key, q.End = o.Key, o.End
		if o.IsRange && o.End == nil {
			q.End = []byte{0}
		}
	}
	q.Access |= o.Access
}

// cutKeys copies the start of long keys: a record may outlast the memory that its request has reserved.
func (q *Request) cutKeys() {
	if len(q.Key) > keyBytesMax || len(q.End) > keyBytesMax {
		q.Key, q.End = copyStart(q.Key), copyStart(q.End)
	}
}

func copyStart(key []byte) []byte { return bytes.Clone(key[:min(len(key), keyBytesMax)]) }

// Response describes a response.
type Response struct {
	Bytes         int
	CompareFailed bool
	Watch         int64 // for which it is, if the call has watches
}

// Record is what a node notes of one call. The zero value records nothing. After Identified it is safe for concurrent
// use, also after End: the handler of a stream may outlast its call.
type Record struct {
	recorder *Recorder
	method   string
	kind     Kind
	began    time.Duration
	caller   Caller

	mu           sync.Mutex
	request      Request // the last one
	response     Response
	stages       [stages]time.Duration
	sendingSince time.Duration    // 0: no send is under way
	watches      map[int64]string // the prefixes of the open ones
	watched      map[string]int   // how many of them have each prefix
	ended        bool
}

// Begin begins the record of a call. method is like "etcdserverpb.KV/Put". recorder may be nil.
func (r *Record) Begin(recorder *Recorder, method string, kind Kind) {
	r.recorder, r.method, r.kind, r.began = recorder, method, kind, Now()
}

// Age returns the time since the call began. r may be nil.
func (r *Record) Age() time.Duration {
	if r == nil {
		return 0
	}
	return Now() - r.began
}

// Identified names the caller.
func (r *Record) Identified(c Caller) { r.caller = c }

// Received notes a request. The record keeps its keys.
func (r *Record) Received(q Request) {
	if r.recorder == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.request = q
	r.request.cutKeys()
	if r.kind == Unary {
		r.stages[receive] = Now() - r.began - r.stages[Throttle]
		return
	}
	r.recorder.add(r.source(), prefixOf(q.Key), &sums{calls: uint64(q.Calls), requestBytes: uint64(q.Bytes)}, 0)
	r.recorder.logReceived(r)
}

// Waited adds the time since began to a stage. r may be nil.
func (r *Record) Waited(s Stage, began time.Duration) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stages[s] += Now() - began
}

// untimedBytesMax is the largest response whose send is not timed. It fits into the transport's buffer, so it takes
// hardly longer than a reading of the clock.
const untimedBytesMax = 1 << 10

// SendingOnly is Sending for a call's only response, from the goroutine that calls End. Mostly it takes no lock, which
// would wait for memory that has left the CPU's cache during the call.
func (r *Record) SendingOnly(p Response) {
	if r.kind == Unary && p.Bytes <= untimedBytesMax {
		r.response = p
	} else {
		r.Sending(p)
	}
}

// Sending notes a response whose send may wait for the client, until Sent or End.
func (r *Record) Sending(p Response) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sendingSince = Now()
	r.addResponseLocked(p)
}

// Sent ends a send.
func (r *Record) Sent() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.endSendLocked(Now())
}

// addResponse notes a response that does not wait.
func (r *Record) addResponse(p Response) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.addResponseLocked(p)
}

func (r *Record) addResponseLocked(p Response) {
	r.response.Bytes += p.Bytes
	r.response.CompareFailed = p.CompareFailed
	if r.kind == Unary || r.recorder == nil {
		return
	}
	prefix := prefixOf(r.request.Key)
	if watched, ok := r.watches[p.Watch]; ok {
		prefix = []byte(watched)
	}
	r.recorder.add(r.source(), prefix, &sums{responseBytes: uint64(p.Bytes)}, 0)
}

func (r *Record) endSendLocked(now time.Duration) {
	if r.sendingSince != 0 {
		r.stages[send] += now - r.sendingSince
		r.sendingSince = 0
	}
}

// OpenWatch counts a watch until CloseWatch or End. r may be nil.
func (r *Record) OpenWatch(id int64, key []byte) {
	if r == nil || r.recorder == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, open := r.watches[id]; open || r.ended {
		return
	}
	if r.watches == nil {
		r.watches, r.watched = map[int64]string{}, map[string]int{}
		r.recorder.watching.Store(r, nil)
	}
	r.watches[id] = string(prefixOf(key))
	r.watched[r.watches[id]]++
}

// CloseWatch does nothing unless the watch is open. r may be nil.
func (r *Record) CloseWatch(id int64) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	prefix, open := r.watches[id]
	if !open {
		return
	}
	delete(r.watches, id)
	r.watched[prefix]--
	if r.watched[prefix] == 0 {
		delete(r.watched, prefix)
	}
}

// End ends the call, and returns its time. ctx has the call's metadata.
func (r *Record) End(ctx context.Context, code codes.Code) (took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := Now()
	r.endSendLocked(now)
	r.ended, took = true, now-r.began
	if r.recorder == nil {
		return took
	}
	if r.watches != nil {
		r.recorder.watching.Delete(r)
	}
	switch prefix := prefixOf(r.request.Key); {
	case r.kind == Unary:
		r.recorder.add(r.source(), prefix, new(r.sumsOfUnary(code, took)), r.request.Access)
	case code != codes.OK && code != codes.Canceled: // which is how clients close their streams
		r.recorder.add(r.source(), prefix, &sums{errors: 1}, 0)
	}
	r.recorder.report(ctx, r, code, took)
	return took
}

func (r *Record) sumsOfUnary(code codes.Code, took time.Duration) sums {
	n := uint64(max(r.request.Calls, 1)) // a call may be refused before its request is read
	s := sums{calls: n, took: time.Duration(n) * took, longest: took,
		requestBytes: uint64(r.request.Bytes), responseBytes: n * uint64(r.response.Bytes)}
	if code != codes.OK {
		s.errors = n
	}
	if r.response.CompareFailed {
		s.failedCompares = n
	}
	if took >= slowCall && r.request.Access != 0 && code != codes.Unavailable && code != codes.ResourceExhausted {
		s.slow = secondsOf(r.began, took)
	}
	return s
}

func (r *Record) source() source {
	s := source{user: r.caller.User, certificate: r.caller.Certificate, method: r.method}
	if address, ok := r.caller.Address.(*net.TCPAddr); ok {
		s.host = address.AddrPort().Addr().Unmap()
	}
	return s
}

// unreadLocked returns for how long a send has waited for the client, or 0 if that is no longer than usual.
func (r *Record) unreadLocked() time.Duration {
	if waited := Now() - r.sendingSince; r.sendingSince != 0 && waited >= slowCall {
		return waited
	}
	return 0
}
