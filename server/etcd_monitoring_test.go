package server

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// startMemberOn starts the only member of a cluster, and returns clients of its client URL and its cluster port.
func startMemberOn(t *testing.T, disk vfs.FS) (webClient, *grpc.ClientConn) {
	t.Parallel()
	c, address := testConfig(t), porttest.Reserve(t)
	peer := []string{"http://" + c.Listen}
	c.disk, c.Member = disk, &member.Config{Name: "a", PeerURLs: peer, InitialCluster: []member.Peer{{Name: "a", URLs: peer}}}
	c.EtcdPort = EtcdPortConfig{ListenURLs: []string{"http://" + address}, AllowPlaintext: true, AllowAnonymous: true}
	s := runStoppable(t, c)
	select {
	case <-s.ready:
	case <-s.ended:
		t.Fatal("the member has ended")
	}
	return newWebClient(t, address, nil), dial(t, c.Listen, insecure.NewCredentials())
}

// fillingFS is a disk of 100 GiB that other files fill.
type fillingFS struct {
	vfs.FS
	used atomic.Uint64
}

func (fs *fillingFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	used := fs.used.Load()
	return vfs.DiskUsage{TotalBytes: 100 << 30, UsedBytes: used, AvailBytes: 100<<30 - used}, nil
}

func TestFullMemberHasTheAlarmNOSPACE(t *testing.T) {
	cputest.Long(t)
	disk := &fillingFS{FS: vfs.Default}
	web, _ := startMemberOn(t, disk)
	web.await("/health", `"true"`)
	disk.used.Store(99 << 30)
	web.await("/health", "ALARM NOSPACE")
	web.expect("/v3/kv/put", `{"key":"YQ==","value":"YQ=="}`, 429, "space exceeded")
	web.expect("/v3/maintenance/alarm", `{"action":"DEACTIVATE","alarm":"NOSPACE"}`, 200, "header")
	web.expect("/v3/maintenance/alarm", `{}`, 200, "NOSPACE")
	web.expect("/v3/maintenance/status", `{}`, 200, "NOSPACE")
	if text := web.expect("/v3/maintenance/alarm", `{"alarm":"CORRUPT"}`, 200, ""); strings.Contains(text, "alarms") {
		t.Errorf("the alarms of another type: %s", text)
	}
	web.expect("/health?serializable=true", "", 503, "NOSPACE")
	web.expect("/health?serializable=true&exclude=NOSPACE", "", 200, "true")
	web.await("/readyz", "ok\n")
	disk.used.Store(0)
	web.await("/health", `"true"`)
}

func TestScrapeOfAMemberNeedsNoUser(t *testing.T) {
	web, conn := startMemberOn(t, nil)
	succeed(pb.NewAdminClient(conn).SetLimit(t.Context(), &pb.SetLimitRequest{User: "tenant-a", Rate: new(uint64(1))}))
	web.await("/metrics", "tenant-a")
	enableAuthOverJSON(web)
	web.logIn("root", "secret").await("/metrics", "tenant-a")
	for _, scraper := range []webClient{web, web.with("Authorization", "Bearer of-another-system")} {
		if text := scraper.expect("/metrics", "", 200, "\netcd_server_has_leader "); strings.Contains(text, "tenant-a") {
			t.Error("a scrape without a user names a tenant")
		}
	}
	web.expect("/v3/kv/range", `{"key":"YQ=="}`, 400, "user name is empty")
}

type sizelessFS struct{ vfs.FS }

func (sizelessFS) GetDiskUsage(string) (vfs.DiskUsage, error) { return vfs.DiskUsage{}, nil }

func TestDiskWithoutASizeHasNoQuota(t *testing.T) {
	web, _ := startMemberOn(t, sizelessFS{vfs.Default})
	web.await("/health", `"true"`)
	web.expect("/v3/maintenance/status", `{}`, 200, "1125899906842624")
	web.await("/metrics", "etcd_server_quota_backend_bytes 1.125899906842624e+15")
}
