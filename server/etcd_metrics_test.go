package server_test

import (
	"context"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// mixinReads has the series that the alerts and the dashboard of etcd's mixin read, each with the labels that they name.
var mixinReads = []string{
	`etcd_disk_backend_commit_duration_seconds_bucket le=`,
	`etcd_disk_wal_fsync_duration_seconds_bucket le=`,
	`etcd_mvcc_db_total_size_in_bytes`,
	`etcd_mvcc_db_total_size_in_use_in_bytes`,
	`etcd_network_client_grpc_received_bytes_total`,
	`etcd_network_client_grpc_sent_bytes_total`,
	`etcd_network_peer_received_bytes_total`,
	`etcd_network_peer_round_trip_time_seconds_bucket To= le=`,
	`etcd_network_peer_sent_bytes_total`,
	`etcd_network_peer_sent_failures_total To=`,
	`etcd_server_has_leader`,
	`etcd_server_leader_changes_seen_total`,
	`etcd_server_proposals_failed_total`,
	`etcd_server_quota_backend_bytes`,
	`grpc_server_handled_total grpc_type="unary" grpc_code= grpc_method=`,
	`grpc_server_handled_total grpc_type="bidi_stream" grpc_service="etcdserverpb.Watch"`,
	`grpc_server_handled_total grpc_type="bidi_stream" grpc_service="etcdserverpb.Lease"`,
	`grpc_server_handling_seconds_bucket grpc_type="unary" grpc_method= le=`,
	`grpc_server_started_total grpc_type="unary"`,
	`grpc_server_started_total grpc_type="bidi_stream" grpc_service="etcdserverpb.Watch"`,
	`grpc_server_started_total grpc_type="bidi_stream" grpc_service="etcdserverpb.Lease"`,
	`process_resident_memory_bytes`,
}

// scraped is the text of /metrics.
type scraped string

func scrapeNode(t *testing.T, address string) scraped {
	t.Helper()
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := web.Get("http://" + address + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("%s, %v: %s", response.Status, err, text)
	}
	return scraped(text)
}

// sum adds up the series of a query like those of mixinReads. It returns -1 if there is none.
func (s scraped) sum(query string) (sum float64) {
	name, labels, _ := strings.Cut(query, " ")
	found := false
series:
	for _, m := range regexp.MustCompile(`(?m)^`+name+`(\{.*\})? (\S+)$`).FindAllStringSubmatch(string(s), -1) {
		for label := range strings.FieldsSeq(labels) {
			if !strings.Contains(m[1], label) {
				continue series
			}
		}
		value, _ := strconv.ParseFloat(m[2], 64)
		sum, found = sum+value, true
	}
	if !found {
		return -1
	}
	return sum
}

func TestMetricsOfEtcdsMixin(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := clustertest.Start(t, clustertest.Config{Nodes: 3})
	conn, err := grpc.NewClient(c.Endpoints[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	put := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 10_000)}
	_, putErr := pb.NewKVClient(conn).Put(t.Context(), put)
	_, getErr := pb.NewKVClient(conn).Range(t.Context(), &pb.RangeRequest{Key: put.Key})
	_, watchErr := pb.NewWatchClient(conn).Watch(t.Context())
	_, leaseErr := pb.NewLeaseClient(conn).LeaseKeepAlive(t.Context())
	if putErr != nil || getErr != nil || watchErr != nil || leaseErr != nil {
		t.Fatal(putErr, getErr, watchErr, leaseErr)
	}
	var s scraped
	await := func(query string, least float64) {
		t.Helper()
		waittest.Until(t, query, func() bool {
			s = scrapeNode(t, c.Endpoints[0])
			return s.sum(query) >= least
		})
	}
	for _, query := range mixinReads {
		await(query, 0)
	}
	await("etcd_network_active_peers Local= Remote=", 2)
	await("etcd_server_leader_changes_seen_total", 1)
	await(`grpc_server_handling_seconds_count grpc_method="Range"`, 1)
	await(`grpc_server_started_total grpc_method="Watch"`, 1)
	stored := s.sum("etcd_mvcc_db_total_size_in_bytes")
	for query, bounds := range map[string][2]float64{
		`etcd_network_client_grpc_received_bytes_total`:               {10_000, 10_100},
		`etcd_network_client_grpc_sent_bytes_total`:                   {10_000, 10_200},
		`etcd_network_peer_sent_bytes_total`:                          {1, 1e8},
		`etcd_network_peer_round_trip_time_seconds_sum`:               {1e-6, 600},
		`etcd_disk_wal_fsync_duration_seconds_sum`:                    {1e-7, 600},
		`etcd_disk_backend_commit_duration_seconds_sum`:               {1e-7, 600},
		`etcd_server_proposals_failed_total`:                          {0, 0},
		`etcd_server_quota_backend_bytes`:                             {stored / 2, s.sum("kiloraft_capacity_bytes")},
		`grpc_server_handling_seconds_count grpc_method="Put"`:        {1, 1},
		`grpc_server_started_total grpc_method="Watch"`:               {1, 1},
		`grpc_server_handled_total grpc_method="Watch"`:               {0, 0},
		`etcd_disk_backend_commit_duration_seconds_bucket le="0.256"`: {1, 1e6},
	} {
		if got := s.sum(query); got < bounds[0] || got > bounds[1] {
			t.Errorf("%s is %v; want %v to %v", query, got, bounds[0], bounds[1])
		}
	}

	// The alerts of a lost majority have their values.
	failures := s.sum("etcd_network_peer_sent_failures_total")
	c.StopNode(1)
	c.StopNode(2)
	await("etcd_network_peer_sent_failures_total", failures+2)
	waittest.Until(t, "no active peer", func() bool {
		return scrapeNode(t, c.Endpoints[0]).sum("etcd_network_active_peers") == 0
	})
	waittest.Until(t, "a failed proposal", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _ = pb.NewKVClient(conn).Put(ctx, put)
		return scrapeNode(t, c.Endpoints[0]).sum("etcd_server_proposals_failed_total") > 0
	})
}
