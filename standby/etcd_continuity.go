package standby

import (
	"context"
	"io"
	"math"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
)

const metricsBytesMax = 16 << 20

func (e *etcd) connections() uint64 { return e.dialed.made.Load() }
func (e *etcd) forgetAccess()       { e.ForgetUsers() }
func (e *etcd) isProxied() bool     { return e.proxied.Load() }

// detectProxy recognizes grpc-proxy, which lists itself as a member without an ID. Following needs no list of members,
// so an error is left to the next call.
func (e *etcd) detectProxy(ctx context.Context) {
	hasID := func(m *etcdpb.Member) bool { return m.ID != 0 }
	cluster := etcdpb.NewClusterClient(e.Conn())
	for range e.cfg.Endpoints { // they answer in turn
		list, err := etcdimport.Call(ctx, e.Reader, cluster.MemberList, &etcdpb.MemberListRequest{})
		if err != nil {
			return
		}
		if !slices.ContainsFunc(list.Members, hasID) {
			e.proxied.Store(true)
		}
	}
}

func (e *etcd) continuity(ctx context.Context) (*pb.Continuity, error) {
	s, err := e.Status(ctx)
	if err != nil {
		return nil, err
	}
	h, err := e.readHeader(ctx, e.Reader)
	if err != nil {
		return nil, err
	}
	processes := make([]*pb.Process, len(e.cfg.Endpoints))
	var reads sync.WaitGroup
	for i, endpoint := range e.cfg.Endpoints {
		reads.Go(func() { processes[i] = e.readProcess(ctx, endpoint) })
	}
	reads.Wait()
	return &pb.Continuity{RaftTerm: h.RaftTerm, RaftIndex: s.RaftAppliedIndex, Revision: uint64(h.Revision),
		Processes: slices.DeleteFunc(processes, func(p *pb.Process) bool { return p == nil })}, nil
}

func (e *etcd) isRewound(ctx context.Context, before *pb.Continuity) (bool, error) {
	return e.IsRewound(ctx, etcdimport.LogPosition{Index: before.GetRaftIndex(), Revision: int64(before.GetRevision())})
}

// readProcess returns nil if the endpoint serves no metrics. etcd's API does not tell when a member has started, and
// its term is no substitute: two starts from one copy reach the same term.
func (e *etcd) readProcess(ctx context.Context, endpoint string) *pb.Process {
	p := parseEndpoint(endpoint)
	url := "http://" + p.authority() + "/metrics"
	if p.usesTLS(e.cfg) {
		url = "https://" + p.authority() + "/metrics"
	}
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil
	}
	transport := &http.Transport{TLSClientConfig: e.cfg.TLS, TLSHandshakeTimeout: memberTimeout, DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return p.dial(ctx) }}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return nil
	}
	defer response.Body.Close()
	now, _ := http.ParseTime(response.Header.Get("Date")) // without it the uptime is 0
	return parseProcess(io.LimitReader(response.Body, metricsBytesMax), now)
}

// parseProcess returns nil for a member without a leader: --force-new-cluster may have left it behind.
func parseProcess(metrics io.Reader, now time.Time) *pb.Process {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(metrics)
	ids, starts := families["etcd_server_id"].GetMetric(), families["process_start_time_seconds"].GetMetric()
	if err != nil || len(ids) != 1 || len(ids[0].Label) != 1 || len(starts) != 1 {
		return nil
	}
	if leader := families["etcd_server_has_leader"].GetMetric(); len(leader) != 1 || leader[0].GetGauge().GetValue() != 1 {
		return nil
	}
	member, err := strconv.ParseUint(ids[0].Label[0].GetValue(), 16, 64)
	start := starts[0].GetGauge().GetValue()
	if err != nil || start == 0 {
		return nil
	}
	uptime := now.Sub(time.UnixMilli(int64(start * 1000)).Add(time.Second)) // Linux rounds the time of its boot down
	return &pb.Process{Member: member, Start: math.Float64bits(start), Uptime: int64(max(uptime, 0))}
}
