package kubernetes

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// ReuseEvents returns an option for one stream of watches. Its events then take no new memory, and are valid only until the next
// Recv. Protobuf's own decoder would take a fifth of the generator's CPU.
func ReuseEvents() grpc.CallOption {
	return grpc.ForceCodecV2(&watchCodec{CodecV2: encoding.GetCodecV2(grpcproto.Name)})
}

// watchCodec keeps the memory of its largest response.
type watchCodec struct {
	encoding.CodecV2
	message []byte // keys and values point into it
	rest    []byte // the fields that are no events
	events  []*mvccpb.Event
	kvs     []*[2]mvccpb.KeyValue // of each event
}

func (c *watchCodec) Unmarshal(data mem.BufferSlice, response any) error {
	c.message = slices.Grow(c.message[:0], data.Len())[:data.Len()]
	data.CopyTo(c.message)
	return c.decodeResponse(c.message, response.(*pb.WatchResponse))
}

// field is a field of a protobuf message.
type field struct {
	number  protowire.Number
	encoded []byte // with its tag
	varint  int64
	bytes   []byte
}

// decodeField returns the first field of a message.
func decodeField(message []byte) (f field, err error) {
	number, kind, tagBytes := protowire.ConsumeTag(message)
	if tagBytes < 0 {
		return f, protowire.ParseError(tagBytes)
	}
	var n int
	switch value := message[tagBytes:]; kind {
	case protowire.VarintType:
		var v uint64
		v, n = protowire.ConsumeVarint(value)
		f.varint = int64(v)
	case protowire.BytesType:
		f.bytes, n = protowire.ConsumeBytes(value)
	default:
		n = protowire.ConsumeFieldValue(number, kind, value)
	}
	if n < 0 {
		return f, protowire.ParseError(n)
	}
	f.number, f.encoded = number, message[:tagBytes+n]
	return f, nil
}

// eachField calls do with the fields of a message, until it fails.
func eachField(message []byte, do func(field) error) error {
	for len(message) > 0 {
		f, err := decodeField(message)
		if err != nil {
			return err
		}
		if err := do(f); err != nil {
			return err
		}
		message = message[len(f.encoded):]
	}
	return nil
}

// The numbers of the fields below are those of etcd's rpc.proto and kv.proto.

func (c *watchCodec) decodeResponse(message []byte, response *pb.WatchResponse) error {
	const eventsField = 11
	count := 0
	c.rest = c.rest[:0]
	err := eachField(message, func(f field) error {
		if f.number != eventsField {
			c.rest = append(c.rest, f.encoded...)
			return nil
		}
		if count == len(c.events) {
			c.events, c.kvs = append(c.events, &mvccpb.Event{}), append(c.kvs, &[2]mvccpb.KeyValue{})
		}
		count++
		return fillEvent(c.events[count-1], c.kvs[count-1], f.bytes)
	})
	if err != nil {
		return err
	}
	err = proto.Unmarshal(c.rest, response)
	response.Events = c.events[:count]
	return err
}

func fillEvent(e *mvccpb.Event, kvs *[2]mvccpb.KeyValue, message []byte) error {
	*e = mvccpb.Event{}
	return eachField(message, func(f field) error {
		switch f.number {
		case 1:
			e.Type = mvccpb.Event_EventType(f.varint)
		case 2:
			e.Kv = &kvs[0]
			return fillKeyValue(e.Kv, f.bytes)
		case 3:
			e.PrevKv = &kvs[1]
			return fillKeyValue(e.PrevKv, f.bytes)
		}
		return nil
	})
}

func fillKeyValue(kv *mvccpb.KeyValue, message []byte) error {
	*kv = mvccpb.KeyValue{}
	return eachField(message, func(f field) error {
		switch f.number {
		case 1:
			kv.Key = f.bytes
		case 2:
			kv.CreateRevision = f.varint
		case 3:
			kv.ModRevision = f.varint
		case 4:
			kv.Version = f.varint
		case 5:
			kv.Value = f.bytes
		case 6:
			kv.Lease = f.varint
		}
		return nil
	})
}
