package bulkload

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"path"
	"reflect"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/access/auth"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

const (
	sampleKeys    = 600
	sampleFirst   = 1_000_000
	rootPassword  = "secret"
	smallRequests = 1 << 10 // about 7 rows
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func sampleKey(i int) []byte { return fmt.Appendf(nil, "key/%04d", i) }

// sampleRow returns the i-th key of the sample. Every hundredth has a lease.
func sampleRow(i int) client.KeyValue {
	kv := client.KeyValue{Key: sampleKey(i), Value: bytes.Repeat([]byte{byte(i)}, i%200+1), Revision: client.Revision(5000 - i)}
	kv.CreateRevision, kv.Version = client.Revision(2+i), uint64(2+i%5)
	if i%100 == 0 {
		kv.Lease = 7
	}
	return kv
}

// sample returns a source with everything. onKey is called before each key is read, and may be nil.
func sample(onKey func(i int) error) Source {
	return Source{
		Identity: "sample", Description: "the sample", Command: "load sample", FirstRevision: sampleFirst,
		Borders: [][]byte{sampleKey(50), sampleKey(333)},
		Spans:   spansAt([][]byte{sampleKey(100), sampleKey(200), sampleKey(300), sampleKey(400), sampleKey(500)}, 200<<10),
		Keys: func(_ context.Context, start, end []byte) iter.Seq2[client.KeyValue, error] {
			return func(yield func(client.KeyValue, error) bool) {
				for i := range sampleKeys {
					kv := sampleRow(i)
					if bytes.Compare(kv.Key, start) < 0 || len(end) > 0 && bytes.Compare(kv.Key, end) >= 0 {
						continue
					}
					var err error
					if onKey != nil {
						err = onKey(i)
					}
					if !yield(kv, err) || err != nil {
						return
					}
				}
			}
		},
		Settings: map[string]string{"split.size": "1MiB", "kv.retention": "1h"},
		Leases: func(context.Context) ([]Lease, error) {
			return []Lease{{ID: 7, TTL: time.Hour, Owner: "root"}, {ID: 9, TTL: 2 * time.Hour}}, nil
		},
		Policy: &auth.Policy{Enabled: true, Users: []auth.User{
			{Name: "root", PasswordHash: must(bcrypt.GenerateFromPassword([]byte(rootPassword), bcrypt.MinCost)), Roles: []string{auth.Root}},
		}},
	}
}

// hook stands around each admin call of a target. method is its bare name.
type hook func(method string, invoke func() error) error

type hookedConn struct {
	grpc.ClientConnInterface
	around hook
}

func (c hookedConn) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	return c.around(path.Base(method), func() error { return c.ClientConnInterface.Invoke(ctx, method, request, response, options...) })
}

// targetOf returns a target without a user, as a new process has it. around may be nil.
func targetOf(cluster *clustertest.Cluster, around hook) Target {
	conn := cluster.Conn()
	if around != nil {
		conn = hookedConn{conn, around}
	}
	return Target{Client: cluster.Client(), Admin: pb.NewAdminClient(conn), Cluster: pb.NewClusterClient(conn)}
}

func settingsOf(t *testing.T, cluster *clustertest.Cluster) map[string]string {
	set := map[string]string{}
	for _, s := range must(pb.NewClusterClient(cluster.Conn()).ListSettings(t.Context(), &pb.ListSettingsRequest{})).Settings {
		if s.Set {
			set[s.Name] = s.Value
		}
	}
	return set
}

// checkSample fails the test unless a cluster serves the sample.
func checkSample(t *testing.T, cluster *clustertest.Cluster, result Result) {
	t.Helper()
	ctx, root, count, size := t.Context(), cluster.ClientAs("root", rootPassword), 0, 0
	for kv, err := range root.Scan(ctx, client.ScanOptions{}) {
		if want := sampleRow(count); err != nil || !reflect.DeepEqual(kv, want) {
			t.Fatalf("got %+v, %v; want %+v", kv, err, want)
		}
		count, size = count+1, size+len(kv.Key)+len(kv.Value)
	}
	if count != sampleKeys || result.Keys != sampleKeys || result.Bytes != int64(size) || result.FirstRevision != sampleFirst {
		t.Errorf("the cluster has %d keys of %d bytes, and the result is %+v", count, size, result)
	}
	if r := must(root.Revision(ctx)); r <= sampleFirst {
		t.Errorf("the revision is %d", r)
	}
	conn := cluster.Conn()
	leases := must(pb.NewAdminClient(cluster.ConnAs("root", rootPassword)).ExportLeases(ctx, &pb.ExportLeasesRequest{})).Leases
	if len(leases) != 2 || leases[0].Id != 7 || leases[0].Owner != "root" || leases[1].TtlNanos != int64(2*time.Hour) {
		t.Errorf("leases: %v", leases)
	}
	if got := settingsOf(t, cluster); got["kv.retention"] != "1h" || got["split.size"] != "1MiB" {
		t.Errorf("settings: %v", got)
	}
	status := must(pb.NewClusterClient(conn).Status(ctx, &pb.StatusRequest{Shards: true}))
	if !status.AuthEnabled {
		t.Error("authentication is off")
	}
	for _, i := range []int{50, 200, 333, 500} { // borders, and spans of a fifth of split.size
		if shardAt(status, i) == nil {
			t.Errorf("no shard begins at %s", sampleKey(i))
		}
	}
}

// shardAt returns the shard that begins at a key of the sample, or nil. For the start of a span, that is its separator.
func shardAt(status *pb.StatusResponse, key int) *pb.ShardInfo {
	start := sampleKey(key)
	if key%100 == 0 {
		start = bytes.TrimSuffix(start, []byte("00"))
	}
	for _, s := range status.ShardInfos {
		if bytes.Equal(s.Descriptor_.Start, shard.UserKey(start)) {
			return s
		}
	}
	return nil
}
