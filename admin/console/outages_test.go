package console

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
)

// userSpans returns the spans between pairs of bounds. An empty end is no bound.
func userSpans(bounds ...string) (spans []shard.Span) {
	for i := 0; i < len(bounds); i += 2 {
		span := shard.Span{Start: shard.UserKey([]byte(bounds[i])), End: shard.UserSpan().End}
		if bounds[i+1] != "" {
			span.End = shard.UserKey([]byte(bounds[i+1]))
		}
		spans = append(spans, span)
	}
	return spans
}

func TestOutagesNameOnlyReadableKeys(t *testing.T) {
	down := userSpans("", "b", "k", "p", "x", "")
	for want, readable := range map[string][]shard.Span{
		`[]`:                                    userSpans("b", "k", "q", "r"),
		`[{"\x00" "b"} {"k" "p"} {"x" "\x00"}]`: userSpans("\x00", ""),
		`[{"l" "m"} {"n" "p"} {"x" "y"} {"z" "z0"}]`: userSpans("l", "m", "n", "y", "z", "z0"),
	} {
		if got := fmt.Sprintf("%q", commonRanges(down, readable)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// leaderlessCluster has the shards of "a" and "b" without a leader.
type leaderlessCluster struct {
	pb.UnimplementedClusterServer
	lists int
}

func (c *leaderlessCluster) ListShards(context.Context, *pb.ListShardsRequest) (*pb.ListShardsResponse, error) {
	c.lists++
	r := &pb.ListShardsResponse{}
	for i, span := range append([]shard.Span{shard.SystemSpan()}, userSpans("", "a", "a", "b", "b", "c", "c", "")...) {
		r.Shards = append(r.Shards, &pb.ShardInfo{LeaderNode: []uint64{0, 1, 0, 0, 1}[i],
			Descriptor_: &pb.Descriptor{Start: span.Start, End: span.End}})
	}
	return r, nil
}

func TestViewersShareOneListOfOutages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, cfg := new(leaderlessCluster), testConfig()
		cfg.Cluster = func() pb.ClusterServer { return cluster }
		handler := New(cfg)
		for range 10 {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest(http.MethodPost, apiPath+"Outages", nil))
			if got := w.Body.String(); got != `[{"key":"YQ==","range_end":"Yw=="}]`+"\n" {
				t.Errorf("got %s, want the keys from a to c", got)
			}
			time.Sleep(outagesLifetime / 4)
		}
		cfg.Identify = func(context.Context, string) (authn.Caller, error) {
			return authn.Caller{}, status.Error(codes.Unauthenticated, "who?")
		}
		if w := request(cfg, http.MethodPost, apiPath+"Outages"); w.Code != http.StatusUnauthorized || cluster.lists != 2 {
			t.Errorf("a stranger gets %d, and the shards were listed %d times", w.Code, cluster.lists)
		}
	})
}
