package standbykeeper

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/shard"
)

// onlyMeta is a cluster whose other shards are down.
type onlyMeta struct{ record *pb.Record }

func (m onlyMeta) Do(commands ...shard.Command) ([]shard.Result, error) {
	if !bytes.Equal(commands[0].Key, RecordKey()) {
		return nil, shard.ErrUnavailable
	}
	value, err := proto.Marshal(m.record)
	return []shard.Result{{Found: true, Value: value}}, err
}

func (onlyMeta) Locate([]shard.KeyRange) ([]shard.Span, error) { return nil, shard.ErrUnavailable }

func TestCancelNeedsOnlyTheMetaShard(t *testing.T) {
	cluster := onlyMeta{&pb.Record{State: pb.State_DRAINING, Attempt: 3, Sealed: 1, Staged: 1}}
	r, err := Switch(cluster, &pb.SwitchRequest{Step: pb.Step_CANCEL}, 0)
	if err != nil || r.State != pb.State_FOLLOWING || r.Attempt != 0 {
		t.Fatalf("got %v, %v", r, err)
	}
}

func TestOnlyAFormerStandbyTellsItsShardsAgain(t *testing.T) {
	for _, source := range []*pb.Source{nil, {Id: "etcd"}} {
		if _, err := Settle(onlyMeta{&pb.Record{Source: source}}); (err != nil) != (source != nil) {
			t.Errorf("with the source %v: %v", source, err)
		}
	}
}
