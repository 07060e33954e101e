package etcdapi

// Events are encoded without protobuf's messages. That saves three allocations for each, and lets the watches that share an
// event share its bytes (watch_share.go).

import (
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc/admission"
)

// Field numbers of etcd's WatchResponse, Event and KeyValue.
const (
	fieldEvents = 11

	fieldEventType   = 1
	fieldEventKV     = 2
	fieldEventPrevKV = 3

	fieldKey            = 1
	fieldCreateRevision = 2
	fieldModRevision    = 3
	fieldVersion        = 4
	fieldValue          = 5
	fieldLease          = 6
)

// eventList is events in order. Its slices may be shared, so nobody modifies them.
type eventList struct {
	events  []client.Event
	encoded [][]byte // of each event, by appendEvent with its previous value; nil if the list is not shared
}

// encodeEvents returns a list that many watches can send.
func encodeEvents(events []client.Event) eventList {
	size := 0
	for i := range events {
		size += bytesFieldSize(encodedEventSize(&events[i], events[i].Previous))
	}
	l, b := eventList{events, make([][]byte, len(events))}, make([]byte, 0, size)
	for i := range events {
		start := len(b)
		b = appendEvent(b, &events[i], events[i].Previous)
		l.encoded[i] = b[start:]
	}
	return l
}

func (l eventList) slice(start, end int) eventList {
	if l.events = l.events[start:end:end]; l.encoded != nil {
		l.encoded = l.encoded[start:end:end]
	}
	return l
}

// cutAbove divides a list into its events up to a revision, and the rest.
func (l eventList) cutAbove(r client.Revision) (upTo, above eventList) {
	n := sort.Search(len(l.events), func(i int) bool { return l.events[i].Revision > r })
	return l.slice(0, n), l.slice(n, len(l.events))
}

// eventsResponse is a WatchResponse whose events follow its other fields. It implements rpc.TailedMessage.
type eventsResponse struct {
	*pb.WatchResponse
	joined    joinedEvents // precede the list
	list      eventList
	compacted client.Revision // events up to it have no prev_kv
}

func (r *eventsResponse) previous(e *client.Event) *client.Event {
	if e.Revision <= r.compacted {
		return nil
	}
	return e.Previous
}

func (r *eventsResponse) isEncoded(i int) bool {
	return r.list.encoded != nil && r.list.events[i].Revision > r.compacted
}

func (r *eventsResponse) TailMemory() *admission.Reservation { return r.joined.memory }

func (r *eventsResponse) TailSize() int {
	size := r.joined.bytes
	for i := range r.list.events {
		if e := &r.list.events[i]; r.isEncoded(i) {
			size += len(r.list.encoded[i])
		} else {
			size += bytesFieldSize(encodedEventSize(e, r.previous(e)))
		}
	}
	return size
}

func (r *eventsResponse) AppendTail(b []byte) []byte {
	for _, chunk := range r.joined.chunks {
		b = append(b, chunk...)
	}
	for i := range r.list.events {
		if e := &r.list.events[i]; r.isEncoded(i) {
			b = append(b, r.list.encoded[i]...)
		} else {
			b = appendEvent(b, e, r.previous(e))
		}
	}
	return b
}

// appendEvent appends an event as a field of a WatchResponse. previous may be nil.
func appendEvent(b []byte, e, previous *client.Event) []byte {
	b = appendFieldHead(b, fieldEvents, encodedEventSize(e, previous))
	if e.Deleted {
		b = appendNumberField(b, fieldEventType, uint64(mvccpb.Event_DELETE))
	}
	b = appendKeyValueField(b, fieldEventKV, &e.KeyValue)
	if previous != nil {
		b = appendKeyValueField(b, fieldEventPrevKV, &previous.KeyValue)
	}
	return b
}

func encodedEventSize(e, previous *client.Event) int {
	size := bytesFieldSize(encodedKeyValueSize(&e.KeyValue))
	if e.Deleted {
		size += numberFieldSize(uint64(mvccpb.Event_DELETE))
	}
	if previous != nil {
		size += bytesFieldSize(encodedKeyValueSize(&previous.KeyValue))
	}
	return size
}

func appendKeyValueField(b []byte, field protowire.Number, kv *client.KeyValue) []byte {
	return appendNumberField(append(appendBeforeValue(b, field, kv), kv.Value...), fieldLease, uint64(kv.Lease))
}

// appendBeforeValue is appendKeyValueField without the bytes of the value, and the lease that follows them.
func appendBeforeValue(b []byte, field protowire.Number, kv *client.KeyValue) []byte {
	b = appendFieldHead(b, field, encodedKeyValueSize(kv))
	b = append(appendFieldHead(b, fieldKey, len(kv.Key)), kv.Key...)
	b = appendNumberField(b, fieldCreateRevision, uint64(kv.CreateRevision))
	b = appendNumberField(b, fieldModRevision, uint64(kv.Revision))
	b = appendNumberField(b, fieldVersion, kv.Version)
	return appendFieldHead(b, fieldValue, len(kv.Value))
}

func encodedKeyValueSize(kv *client.KeyValue) int {
	return bytesFieldSize(len(kv.Key)) + bytesFieldSize(len(kv.Value)) + numberFieldSize(uint64(kv.CreateRevision)) +
		numberFieldSize(uint64(kv.Revision)) + numberFieldSize(kv.Version) + numberFieldSize(uint64(kv.Lease))
}

// The helpers below leave out empty fields, as proto3 does. An event and a KeyValue are never empty. All tags have one byte.

func appendFieldHead(b []byte, field protowire.Number, length int) []byte {
	if length == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(length))
}

func appendNumberField(b []byte, field protowire.Number, n uint64) []byte {
	if n == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), n)
}

func bytesFieldSize(length int) int { return numberFieldSize(uint64(length)) + length }

func numberFieldSize(n uint64) int {
	if n == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(n)
}
