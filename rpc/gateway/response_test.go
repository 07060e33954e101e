package gateway

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// A status includes the reports of other nodes as they came, and a newer node sends fields that this one does not know.
func TestResponsesMayHaveUnknownFields(t *testing.T) {
	header := &pb.ResponseHeader{Revision: 7}
	header.ProtoReflect().SetUnknown(protowire.AppendBytes(protowire.AppendTag(nil, 999, protowire.BytesType), make([]byte, 1000)))
	response := &pb.PutResponse{Header: header}
	encoded, _ := proto.Marshal(response)
	var c cost
	c.add(encoded, response.ProtoReflect().Descriptor())
	text, err := appendJSON(nil, encoded, response.ProtoReflect().Type())
	if string(text) != `{"header":{"revision":"7"}}` || c.text < len(text) || c.decoded < 1000 {
		t.Errorf("%s, %v, at a cost of %+v", text, err, c)
	}
}
