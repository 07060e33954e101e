package bundle

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/api/redact"
	"github.com/kiloraft/kiloraft/shard"
)

// fill puts a secret into every field of bytes or text that is not shown.
func fill(t *testing.T, m protoreflect.Message) {
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		secret, ok := map[protoreflect.Kind]protoreflect.Value{
			protoreflect.StringKind: protoreflect.ValueOfString("a secret"),
			protoreflect.BytesKind:  protoreflect.ValueOfBytes([]byte("a secret")),
		}[f.Kind()]
		switch {
		case f.IsMap() && f.MapValue().Kind() != protoreflect.DoubleKind:
			t.Errorf("redact takes all maps for metrics, and %s is none", f.FullName())
		case f.IsMap(), redact.ClassOf(f) == redact.Public:
		case f.Message() != nil && f.IsList():
			fill(t, m.Mutable(f).List().AppendMutable().Message())
		case f.Message() != nil:
			fill(t, m.Mutable(f).Message())
		case ok && f.IsList():
			m.Mutable(f).List().Append(secret)
		case ok:
			m.Set(f, secret)
		}
	}
}

func TestEveryFieldIsHiddenUnlessItIsListed(t *testing.T) {
	for _, m := range []proto.Message{&pb.StatusResponse{}, &pb.ListSettingsResponse{}, &pb.ListOperationsResponse{},
		&pb.ExplainPlacementResponse{}, &pb.ListLimitsResponse{}, &pb.HistoryResponse{}, &pb.CallersResponse{}} {
		fill(t, m.ProtoReflect())
		anonymize([]proto.Message{m})
		if encoded, err := proto.Marshal(m); err != nil || len(encoded) == 0 || bytes.Contains(encoded, []byte("secret")) {
			t.Errorf("%v: %v", m, err)
		}
	}
}

func TestLabelsKeepOrderAndEquality(t *testing.T) {
	full := func(key string) []byte { return shard.UserKey([]byte(key)) }
	messages := func(a, b, c string) []proto.Message {
		return []proto.Message{&pb.Descriptor{Start: full(""), End: full(b)}, &pb.HotKey{Key: full(a)},
			&pb.Limit{Prefix: []byte(b)}, &pb.Limit{User: c}, &pb.NodeInfo{Address: "n1:7400"}, (*pb.Setting)(nil)}
	}
	got, want := messages("orders/7", "users/", "zoe"), messages(label(1), label(2), label(3))
	anonymize(got)
	if !slices.EqualFunc(got, want, proto.Equal) {
		t.Errorf("got %v, want %v", got, want)
	}
}
