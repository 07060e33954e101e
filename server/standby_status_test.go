package server

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// operatedStandby is one node that was started with Config.Standby. The test takes the place of `standby run`.
type operatedStandby struct {
	restoreTarget
	config  Config
	server  runningServer
	standby standbypb.StandbyClient
}

func newOperatedStandby(t *testing.T) *operatedStandby {
	x := &operatedStandby{restoreTarget: restoreTarget{t: t, ctx: t.Context()}, config: testConfig(t)}
	x.config.Standby, x.config.InitialShards = true, 1
	x.start()
	return x
}

func (x *operatedStandby) start() {
	x.server = runStoppable(x.t, x.config)
	<-x.server.ready
	x.conn = dial(x.t, x.config.Listen, insecure.NewCredentials(), api.DialOptions()...)
	x.admin, x.standby = pb.NewAdminClient(x.conn), standbypb.NewStandbyClient(x.conn)
}

// put replays a put of the key "k" that the source made some time ago. Revision 2 is the first copy.
func (x *operatedStandby) put(revision uint64, age time.Duration) {
	q := &standbypb.AdvanceRequest{Sequence: succeed(x.standby.Get(x.ctx, &standbypb.GetRequest{})).Record.Sequence,
		Change: &standbypb.AdvanceRequest_Attach{Attach: &standbypb.Source{Id: "1", Name: "e:1"}}}
	q.Sequence = succeed(x.standby.Advance(x.ctx, q)).Record.Sequence
	meta := shard.KeyMeta{CreateRevision: 2, Version: revision - 1}
	q.Change = &standbypb.AdvanceRequest_Piece{Piece: &standbypb.Piece{EndsDifference: revision == 2,
		Rows: shard.RestoreRows(nil).Append([]byte("k"), []byte("v"), shard.Revision(revision), meta),
		Seal: &standbypb.Checkpoint{Revision: revision, Time: time.Now().Add(-age).UnixNano()}}}
	succeed(x.standby.Advance(x.ctx, q))
}

func (x *operatedStandby) promote() {
	succeed(x.standby.Switch(x.ctx, &standbypb.SwitchRequest{Step: standbypb.Step_ACCEPT_LOSS, Revision: 1000}))
}

func (x *operatedStandby) expectRefusing(state string, healthy bool) *pb.StandbyStatus {
	x.t.Helper()
	_, setErr := x.admin.SetLimit(x.ctx, &pb.SetLimitRequest{Prefix: []byte("p"), Keys: new(uint64(1))})
	_, removeErr := x.admin.RemoveLimit(x.ctx, &pb.RemoveLimitRequest{Prefix: []byte("p")})
	_, mergeErr := x.admin.MergeShards(x.ctx, &pb.MergeShardsRequest{Key: []byte("m")})
	for i, err := range []error{setErr, removeErr, mergeErr} {
		if err == nil || !strings.Contains(err.Error(), "use the active cluster") {
			x.t.Errorf("%s, change %d: %v", state, i, err)
		}
	}
	s := x.status()
	if s.Standby.GetState() != state || s.Healthy != healthy || s.Shards != 2 {
		x.t.Fatalf("want %s: %v, %q, %d shards", state, s.Standby, s.Problems, s.Shards)
	}
	return s.Standby
}

func TestStatusOfAStandbyFromEmptyToFenced(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	x := newOperatedStandby(t)
	x.expectRefusing("empty", true)
	x.put(2, 2*time.Minute)
	if s := x.expectRefusing("following", false); s.Source != "e:1" || s.Position != 2 || s.GetLagSeconds() < 120 {
		t.Errorf("behind: %v", s)
	}
	waittest.Until(t, "the lag rises by itself", func() bool { return x.gauge("standby_lag_seconds") > 120 })
	if x.gauge("standby") != 1 || x.gauge("standby_promoting") != 0 {
		t.Errorf("while following: %v", x.status())
	}
	x.put(3, 0)
	x.expectRefusing("following", true)

	x.promote()
	x.server.stop()
	x.start()
	if s := x.status(); s.Standby != nil || x.gauge("standby") != 0 {
		t.Errorf("after the promotion and a restart: %v", s)
	}
	fence := &standbypb.Fence{Standby: "2", Attempt: 1}
	succeed(x.standby.Switch(x.ctx, &standbypb.SwitchRequest{Step: standbypb.Step_FENCE, Fence: fence}))
	waittest.Until(t, "the fence shows", func() bool {
		s := x.status()
		return s.Standby != nil && s.NodeInfos[0].Gauges["standby_promoting"] == 1
	})
	x.expectRefusing("fenced", false)
}

func TestStandbyCollectsItsHistory(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	x := newOperatedStandby(t)
	succeed(x.admin.SetSetting(x.ctx, &pb.SetSettingRequest{Name: catalog.KVRetention, Value: "1s"}))
	for revision := uint64(2); revision < 8; revision++ {
		x.put(revision, 0)
	}
	waittest.Eventually(t, "old versions are removed", func() error {
		key := succeed(pb.NewClusterClient(x.conn).InspectKey(x.ctx, &pb.InspectKeyRequest{Key: []byte("k")}))
		if len(key.Versions) != 2 {
			return fmt.Errorf("the key is %v", key)
		}
		return nil
	})
	if s := x.status(); s.Revision != 7 || s.GetCompactedRevision() != 7 {
		t.Errorf("revision %d, compacted %d", s.Revision, s.GetCompactedRevision())
	}
}
