package shard

import (
	"encoding/binary"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/codec"
)

// A client stream consists of frames, whose first byte is their kind:
//
//	client -> server   client handshake
//	server -> client   server handshake
//	client -> server   requests, as many in a frame as were waiting
//	server -> client   responses, in any order
//	server -> client   notices, at any time
//	server -> node     the sequence number of the policy (package policyseq), at any time
//
// The client handshake is the first frame, so the server knows a stream before any operation
// arrives on it. When a session opens a newer stream, the server drops the operations that are
// queued from its older streams, and those that still arrive on them.
const (
	// The handshakes keep their kinds, so that an older client is told why it is refused.
	// 1, 2, 6, 7, 16 and 17 were those of earlier versions.
	frameServerHandshake byte = 18
	frameClientHandshake byte = 19
	frameRequests        byte = 3
	frameResponses       byte = 4
	frameNotice          byte = 5
)

// ServerHandshake is the first frame that a server sends. It says which node answers. If that is
// the node that the client meant, the stream is open.
type ServerHandshake struct {
	Cluster        ClusterID
	Node           NodeID
	Incarnation    uint64
	NewestRevision Revision // see DecodeResponses
}

// ClientHandshake is the first frame that a client sends.
type ClientHandshake struct {
	Cluster ClusterID // the cluster that the client pinned; never zero
	Session Session
	// Stream is a number that grows with each stream that the session opens.
	Stream uint64
	// Node is the node that the stream is meant for. Another node may have its address by now.
	// That node answers with its own handshake and accepts no requests, because the session may
	// have a stream to it already, which this one must not supersede.
	Node NodeID
}

// Target is the replica that an attempt is meant for: the leader of its shard. A replica that does
// not match refuses the attempt, with the current values. Writes need all fields, and reads all
// but Term. A read at any replica (Command.AnyReplica) needs only Shard and Version.
type Target struct {
	Shard        ID
	EpochVersion uint64 // of the shard's epoch
	Replica      ReplicaID
	Term         uint64
}

// Request is one attempt of an operation, on a client stream. A later attempt of the same
// operation is another Request, whose command has the same OpID.
type Request struct {
	// ID is chosen by the client. It is unique among the stream's requests without response.
	ID      uint64
	Target  Target
	Command []byte // see AppendCommand; aliases the frame when decoded
	// PolicySequence is the sequence number of the policy under which a node has checked the user of a write. It is 0
	// in other requests.
	PolicySequence uint64
	// VoucherNode is the node that has sent a command whose kind takes a voucher, and VoucherEpoch the one in which it
	// supported the receiver then (package rollcall). Both are 0 in other requests.
	VoucherNode  NodeID
	VoucherEpoch uint64
	// User is for whom a node has passed on a write with leases, from cluster version 16 on. The leader checks whether
	// that user may attach keys to them. It is empty in other requests.
	User string
	// TraceParent names the span of a client's call, as the header of W3C Trace Context does. It is empty before cluster
	// version 16, and has at most TraceParentBytesMax bytes.
	TraceParent string
}

// TraceParentBytesMax leaves room for later versions of the header. Version 0 has 55 bytes.
const TraceParentBytesMax = 128

// tracePrefix and a header are the last prefix of a request that has a TraceParent. No Kind has this number.
const tracePrefix byte = 252

// userPrefix and a name follow the other prefixes of a request that has a User. No Kind has this number.
const userPrefix byte = 253

// voucherPrefix and two uvarints begin the command of a request that has a voucher. No Kind has this number.
const voucherPrefix byte = 254

// policyPrefix and a uvarint precede the command of a request that has a PolicySequence. No Kind has this number.
const policyPrefix byte = 255

// Response is the answer to the request with the same ID. Each request gets exactly one, except those of
// watches (watch.go). ErrBusy with ID 0 tells a router that its requests meet congestion.
type Response struct {
	ID     uint64
	Err    error // one of the closed set, or nil
	Result Result
}

// AppendServerHandshake appends the frame of h to b.
func AppendServerHandshake(b []byte, h ServerHandshake) []byte {
	b = append(b, frameServerHandshake)
	b = append(b, h.Cluster[:]...)
	return codec.AppendUvarints(b, uint64(h.Node), h.Incarnation, uint64(h.NewestRevision))
}

// DecodeServerHandshake decodes a whole frame.
func DecodeServerHandshake(b []byte) (ServerHandshake, error) {
	r := newReader(b)
	var h ServerHandshake
	r.Format(frameServerHandshake)
	h.Cluster = r.clusterID()
	h.Node = NodeID(r.Uvarint())
	h.Incarnation = r.Uvarint()
	h.NewestRevision = r.revision()
	return h, r.Done()
}

// AppendClientHandshake appends the frame of h to b.
func AppendClientHandshake(b []byte, h ClientHandshake) []byte {
	b = append(b, frameClientHandshake)
	b = append(b, h.Cluster[:]...)
	return codec.AppendUvarints(b, uint64(h.Session), h.Stream, uint64(h.Node))
}

// DecodeClientHandshake decodes a whole frame.
func DecodeClientHandshake(b []byte) (ClientHandshake, error) {
	r := newReader(b)
	var h ClientHandshake
	if kind := r.Byte(); kind != frameClientHandshake {
		r.Fail("a client handshake of kind %d; this node serves clients of cluster versions %d to %s, whose kind is %d",
			kind, clusterversion.OldestClient, clusterversion.Newest.Describe(), frameClientHandshake)
	}
	h.Cluster = r.clusterID()
	h.Session = Session(r.Uvarint())
	h.Stream = r.Uvarint()
	h.Node = NodeID(r.Uvarint())
	return h, r.Done()
}

// BeginRequests begins a frame of requests in b. AppendRequest adds to it.
func BeginRequests(b []byte) []byte { return append(b, frameRequests) }

// AppendRequest adds q to a frame of requests.
func AppendRequest(b []byte, q *Request) []byte {
	b = codec.AppendUvarints(b, q.ID, uint64(q.Target.Shard), q.Target.EpochVersion, uint64(q.Target.Replica), q.Target.Term)
	if q.PolicySequence == 0 && q.VoucherEpoch == 0 && q.User == "" && q.TraceParent == "" {
		return codec.AppendBytes(b, q.Command)
	}
	prefix := make([]byte, 0, 2+3*binary.MaxVarintLen64)
	if q.VoucherEpoch != 0 {
		prefix = codec.AppendUvarints(append(prefix, voucherPrefix), uint64(q.VoucherNode), q.VoucherEpoch)
	}
	if q.PolicySequence != 0 {
		prefix = binary.AppendUvarint(append(prefix, policyPrefix), q.PolicySequence)
	}
	if q.User != "" {
		prefix = codec.AppendBytes(append(prefix, userPrefix), q.User)
	}
	if q.TraceParent != "" {
		prefix = codec.AppendBytes(append(prefix, tracePrefix), q.TraceParent)
	}
	b = codec.AppendUvarints(b, uint64(len(prefix)+len(q.Command)))
	return append(append(b, prefix...), q.Command...)
}

// cutPolicySequence moves the prefix of a command to PolicySequence. A malformed one stays, and fails as a command.
func (q *Request) cutPolicySequence() {
	r := codec.NewReader(q.Command[1:])
	if sequence := r.Uvarint(); r.Err() == nil && sequence != 0 {
		q.PolicySequence, q.Command = sequence, r.Rest()
	}
}

// Voucher says that a node supported the receiver's node in an epoch when it sent a request. Package rollcall explains
// how that confirms a leader.
type Voucher struct {
	Node  NodeID
	Epoch uint64 // 0: there is no voucher
}

// cutVoucher is cutPolicySequence for the voucher.
func (q *Request) cutVoucher() {
	r := codec.NewReader(q.Command[1:])
	if node, epoch := r.Uvarint(), r.Uvarint(); r.Err() == nil && epoch != 0 {
		q.VoucherNode, q.VoucherEpoch, q.Command = NodeID(node), epoch, r.Rest()
	}
}

// cutUser is cutPolicySequence for the user.
func (q *Request) cutUser() {
	r := codec.NewReader(q.Command[1:])
	if user := r.Bytes(); r.Err() == nil && len(user) > 0 {
		q.User, q.Command = string(user), r.Rest()
	}
}

// cutTraceParent is cutPolicySequence for the trace context.
func (q *Request) cutTraceParent() {
	r := codec.NewReader(q.Command[1:])
	if header := r.Bytes(); r.Err() == nil && len(header) > 0 && len(header) <= TraceParentBytesMax {
		q.TraceParent, q.Command = string(header), r.Rest()
	}
}

// DecodeRequests calls each with every request of a frame, in order. It stops with an error at
// the first malformed one. Requests alias b.
func DecodeRequests(b []byte, each func(Request)) error {
	r := newReader(b)
	r.Format(frameRequests)
	for r.Len() > 0 {
		q := Request{ID: r.Uvarint(), Target: Target{Shard: ID(r.Uvarint()), EpochVersion: r.Uvarint(),
			Replica: ReplicaID(r.Uvarint()), Term: r.Uvarint()}, Command: r.Bytes()}
		if r.Err() != nil {
			break
		}
		if len(q.Command) > 0 && q.Command[0] == voucherPrefix {
			q.cutVoucher()
		}
		if len(q.Command) > 0 && q.Command[0] == policyPrefix {
			q.cutPolicySequence()
		}
		if len(q.Command) > 0 && q.Command[0] == userPrefix {
			q.cutUser()
		}
		if len(q.Command) > 0 && q.Command[0] == tracePrefix {
			q.cutTraceParent()
		}
		each(q)
	}
	return r.Done()
}

// BeginResponses begins a frame of responses in b. AppendResponse adds to it. newest is the
// newest revision that the node knows to be allocated. On an idle stream a node sends frames
// without responses, only to report the newest revision to the session.
func BeginResponses(b []byte, newest Revision) []byte {
	return codec.AppendUvarints(append(b, frameResponses), uint64(newest))
}

// AppendResponse adds p to a frame of responses.
func AppendResponse(b []byte, p *Response) []byte {
	b = codec.AppendUvarints(b, p.ID)
	b = AppendError(b, p.Err)
	if p.Err != nil {
		return b
	}
	return appendResult(b, &p.Result)
}

// DecodeResponses calls each with every response of a frame, in order. It stops with an error
// at the first malformed one. Responses alias b. newest is the newest revision that the node
// knew when it began the frame: an operation that begins later gets a larger one. A caller
// that reads Count or ReadAt calls Result.Interpret first.
func DecodeResponses(b []byte, each func(Response)) (newest Revision, err error) {
	r := newReader(b)
	r.Format(frameResponses)
	newest = r.revision()
	for r.Len() > 0 {
		p := Response{ID: r.Uvarint(), Err: r.error()}
		if r.Err() == nil && p.Err == nil {
			p.Result = r.result(resultKnown)
		}
		if r.Err() != nil {
			break
		}
		each(p)
	}
	return newest, r.Done()
}
