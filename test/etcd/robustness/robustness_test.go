// Package robustness runs the traffic generators and the checker of etcd's robustness tests against three members.
// They are processes of the binary KILORAFT, and use fixed ports. The history of a failed test stays in SUITES_BIN.
package robustness

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap/zaptest"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/test/etcd/cli"
)

// phase is the duration of the traffic before a fault, and again after it.
const phase = 1500 * time.Millisecond

type scenario struct{ split, kill bool }

func TestEtcdPut(t *testing.T)                { run(t, traffic.EtcdPut) }
func TestEtcdPutDeleteLease(t *testing.T)     { run(t, traffic.EtcdPutDeleteLease) }
func TestKubernetes(t *testing.T)             { run(t, traffic.Kubernetes) }
func TestKubernetesCreateDelete(t *testing.T) { run(t, traffic.KubernetesCreateDelete) }
func TestHotKeys(t *testing.T)                { run(t, hotKeys{traffic.EtcdPut}) }

func run(t *testing.T, load traffic.Traffic) {
	for name, s := range map[string]scenario{
		"OneShard": {}, "OneShardKill": {kill: true}, "Split": {split: true}, "SplitKill": {split: true, kill: true},
	} {
		t.Run(name, func(t *testing.T) { require.NoError(t, check(t, load, s.record(t, load))) })
	}
}

// TestCorruptHistory shows that each of the checks still fails after the history has been adapted.
func TestCorruptHistory(t *testing.T) {
	dir := scenario{}.record(t, traffic.EtcdPut)
	require.NoError(t, check(t, traffic.EtcdPut, dir))
	corruptRead := func(stale bool) func(report.ClientReport) {
		return func(r report.ClientReport) {
			for _, op := range r.KeyValue {
				get, response := op.Input.(model.EtcdRequest).Range, op.Output.(model.MaybeEtcdResponse)
				if response.Range == nil || (get.Revision != 0) != stale {
					continue
				}
				if !stale || get.Revision < response.Revision-1 { // the model has only the newest state
					response.Range.Count++
					return
				}
			}
		}
	}
	dropEvents := func(r report.ClientReport) {
		for _, w := range r.Watch {
			if w.Request.Key != "" && len(w.Responses) > 2 {
				w.Responses[1].Events = nil
			}
		}
	}
	require.ErrorContains(t, check(t, traffic.EtcdPut, dir, corruptRead(false)), "linearization: Failure")
	require.ErrorContains(t, check(t, traffic.EtcdPut, dir, corruptRead(true)), "serializable: Failure")
	require.ErrorContains(t, check(t, traffic.EtcdPut, dir, dropEvents), "broke Reliable")
}

// record runs traffic on a new cluster, and returns the directory with the clients' reports.
func (s scenario) record(t *testing.T, load traffic.Traffic) string {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	log, cluster := zaptest.NewLogger(t), s.start(ctx, t)
	ids, began := identity.NewIDProvider(), time.Now()
	clients, watchers := client.NewSet(ids, began), client.NewSet(ids, began)
	injected, lastRevision := make(chan report.FailpointInjection, 1), make(chan int64, 1)
	var group errgroup.Group
	group.Go(func() error {
		return client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: log, Endpoints: cluster.EndpointsGRPC(), MaxRevisionChan: lastRevision, ClientSet: watchers})
	})
	group.Go(func() (err error) {
		time.Sleep(phase)
		fault := report.FailpointInjection{Start: time.Since(began)}
		if s.kill {
			err = killLeader(ctx, t, cluster)
		}
		fault.End = time.Since(began)
		time.Sleep(phase)
		injected <- fault
		return err
	})
	traffic.RequestTimeout = time.Second // with etcd's 200 ms, a busy machine leaves too many outcomes unknown
	profile := traffic.Profile{
		KeyValue: &traffic.KeyValueHigh, Watch: &traffic.WatchDefault, Compaction: &traffic.CompactionDefault}
	reports := traffic.SimulateTraffic(ctx, t, log, cluster, profile, load, injected, clients)
	lastRevision <- report.OperationsMaxRevision(reports)
	err := group.Wait()

	dir := filepath.Join(os.Getenv("SUITES_BIN"), "robustness", t.Name())
	saved, reportErr := report.NewTestReport(log, dir, nil, nil)
	require.NoError(t, reportErr)
	saved.SetClientReports(slices.Concat(reports, watchers.Reports()))
	require.NoError(t, saved.SaveEtcdData())
	t.Cleanup(func() { require.NoError(t, saved.Finalize(t.Failed(), false)) })
	require.NoError(t, err)
	require.NoError(t, client.CheckEndOfTestHashKV(ctx, cluster))
	return dir
}

func (s scenario) start(ctx context.Context, t *testing.T) *e2e.EtcdProcessCluster {
	e2e.BinPath.Etcd = filepath.Join(t.TempDir(), "etcd")
	require.NoError(t, os.Symlink(os.Getenv("KILORAFT"), e2e.BinPath.Etcd))
	cluster, err := e2e.NewEtcdProcessCluster(ctx, t, e2e.WithClusterSize(3), e2e.WithBasePort(21700))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, cluster.ConcurrentStop()) })
	if s.split {
		member := cluster.Procs[0].Config()
		certs := "--certs-dir=" + filepath.Join(member.DataDirPath, "member")
		const pods = "/registry/pods/default/"
		split := []any{"shard", "split", certs}
		for _, key := range []string{pods + "G", pods + "a", pods + "n", "key2", "key4", "key7"} {
			split = append(split, "--at", key)
		}
		require.NoError(t, cli.Run(ctx, member.PeerURL.Host, nil, split...))
		require.NoError(t, cli.Run(ctx, member.PeerURL.Host, nil, "shard", "scatter", certs))
	}
	return cluster
}

// killLeader kills and restarts the leader of the meta shard, which allocates the revisions.
func killLeader(ctx context.Context, t *testing.T, cluster *e2e.EtcdProcessCluster) error {
	ids := identity.NewIDProvider()
	c, err := client.NewRecordingClient(cluster.EndpointsGRPC(), ids, time.Now())
	if err != nil {
		return err
	}
	defer c.Close()
	for i := 0; ; i = (i + 1) % len(cluster.Procs) {
		status, err := c.Status(ctx, cluster.EndpointsGRPC()[i])
		if err != nil {
			return err
		}
		if status.Leader == status.Header.MemberId {
			leader := &e2e.EtcdProcessCluster{Procs: cluster.Procs[i : i+1]}
			_, err := failpoint.KillFailpoint.Inject(ctx, t, zaptest.NewLogger(t), leader, time.Now(), ids)
			return err
		}
	}
}
