package console

import (
	"context"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/admin/doctor"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/api/redact"
	"github.com/kiloraft/kiloraft/rpc/authn"
)

const (
	// A report is reused for reportLifetime, and for shardLifetime more for each shard, because an examination asks for all of them.
	reportLifetime = 5 * time.Second
	shardLifetime  = time.Millisecond
	// questionTimeout bounds each question of an examination. It has three in a row.
	questionTimeout = 8 * time.Second
	findingsMax     = 100
)

// report is the response of the route Doctor. It has the fields of `kiloraft doctor -o json`, and Examined.
type report struct {
	Healthy    bool          `json:"healthy"`
	Problems   uint64        `json:"problems"`
	AgeSeconds uint64        `json:"age_seconds"`
	Omitted    int           `json:"omitted"` // the least severe findings, beyond findingsMax
	Findings   []finding     `json:"findings"`
	Examined   *availability `json:"examined"`
}

// availability is the state of the cluster that a report is about. A page with a newer status can tell by it that the
// report is outdated.
type availability struct {
	NodesLive       uint64 `json:"nodes_live"`
	Outage          bool   `json:"outage"`
	UnderReplicated bool   `json:"under_replicated"`
}

type finding struct {
	Severity     doctor.Severity `json:"severity"`
	About        string          `json:"about"`
	What         string          `json:"what"`
	SinceSeconds uint64          `json:"since_seconds"`
	Event        bool            `json:"event"`
	Summary      string          `json:"summary"`
	Doing        string          `json:"doing"`
	Todo         string          `json:"todo"`
}

func newReport(found []doctor.Finding) report {
	problems, shown := doctor.CountProblems(found), min(len(found), findingsMax)
	r := report{Healthy: problems == 0, Problems: problems, Omitted: len(found) - shown, Findings: make([]finding, shown)}
	for i, f := range found[:shown] {
		r.Findings[i] = finding{Severity: f.Severity, About: f.About, What: f.What, SinceSeconds: f.SinceSeconds, Event: f.IsEvent(), Summary: f.Summary(),
			Doing: f.Doing, Todo: f.Todo}
	}
	return r
}

// doctor answers those who may ask for the callers, because findings name them.
func (c *console) doctor(ctx context.Context, route string) (report, error) {
	caller, err := c.Admit(ctx, route, pb.Diagnosis_Callers_FullMethodName)
	if err != nil {
		return report{}, err
	}
	examiner := c.Doctor.full
	if redact.NewFilter(caller.Rights(), nil) != nil {
		examiner = c.Doctor.keyless
	}
	r, err := examiner.report(ctx)
	if lost := caller.Check(ctx); lost != nil {
		return report{}, lost
	}
	return r, err
}

// DoctorConfig configures a Doctor.
type DoctorConfig struct {
	// Cluster returns the node's own service.
	Cluster   func() pb.ClusterServer
	Plaintext bool
	// Stopping is closed when the node stops. That ends an examination.
	Stopping <-chan struct{}
}

// Doctor examines the cluster for all viewers of a node, so their number does not change the cost. It does nothing while nobody asks.
// It is safe for concurrent use.
type Doctor struct {
	full *examiner
	// keyless serves all viewers who may not read some keys. It sees none itself, so its findings cannot quote one.
	keyless *examiner
}

// examiner keeps the last report for one kind of viewer.
type examiner struct {
	cfg    DoctorConfig
	filter *redact.Filter // nil: it sees all keys

	lock              chan struct{} // a mutex for which a viewer can stop waiting; it guards the fields below
	last              report
	examined, expires time.Time
}

// NewDoctor returns a Doctor that has examined nothing yet.
func NewDoctor(cfg DoctorConfig) *Doctor {
	return &Doctor{
		full:    &examiner{cfg: cfg, lock: make(chan struct{}, 1)},
		keyless: &examiner{cfg: cfg, filter: redact.NewFilter(nil, nil), lock: make(chan struct{}, 1)},
	}
}

// report returns the last report, or a new one if that has expired.
func (d *examiner) report(ctx context.Context) (report, error) {
	select {
	case d.lock <- struct{}{}:
		defer func() { <-d.lock }()
	case <-ctx.Done():
		return report{}, status.FromContextError(ctx.Err()).Err()
	}
	if !time.Now().Before(d.expires) {
		if err := d.examine(); err != nil {
			return report{}, err
		}
	}
	r := d.last
	r.AgeSeconds = uint64(time.Since(d.examined) / time.Second)
	return r, nil
}

// examine does not end with the viewer who has caused it, because others wait for the result.
func (d *examiner) examine() error {
	ctx, cancel := context.WithCancel(authn.NewContext(context.Background(), authn.Trusted))
	defer cancel()
	go func() {
		select {
		case <-d.cfg.Stopping:
			cancel()
		case <-ctx.Done():
		}
	}()
	sample, found, err := doctor.Examine(ctx, doctor.Config{Cluster: localCluster{d.cfg.Cluster(), d.filter}, Plaintext: d.cfg.Plaintext,
		ErrorText: func(err error) string { return status.Convert(err).Message() }})
	if err != nil {
		return err
	}
	d.last, d.examined = newReport(found), time.Now()
	d.last.Examined = &availability{NodesLive: sample.GetNodesLive(), UnderReplicated: sample.GetUnderReplicated() > 0,
		Outage: sample.GetLeaderless()+sample.GetShardsWithoutRevisions() > 0}
	d.expires = d.examined.Add(reportLifetime + time.Duration(sample.GetShards())*shardLifetime)
	return nil
}

// localCluster is the node's own service as a doctor.Cluster.
type localCluster struct {
	service pb.ClusterServer
	filter  *redact.Filter
}

// StatusWithShards implements doctor.Cluster.
func (c localCluster) StatusWithShards(ctx context.Context) (*pb.StatusResponse, error) {
	return ask(ctx, c.filter, c.service.Status, &pb.StatusRequest{Shards: true})
}

// ListOperations implements doctor.Cluster.
func (c localCluster) ListOperations(ctx context.Context) (*pb.ListOperationsResponse, error) {
	return ask(ctx, c.filter, c.service.ListOperations, &pb.ListOperationsRequest{})
}

// ListSettings implements doctor.Cluster.
func (c localCluster) ListSettings(ctx context.Context) (*pb.ListSettingsResponse, error) {
	return ask(ctx, c.filter, c.service.ListSettings, &pb.ListSettingsRequest{})
}

// ExplainPlacement implements doctor.Cluster.
func (c localCluster) ExplainPlacement(ctx context.Context, shard, node uint64) (*pb.ExplainPlacementResponse, error) {
	return ask(ctx, c.filter, c.service.ExplainPlacement, &pb.ExplainPlacementRequest{Shard: shard, Node: node})
}

// Callers lets the doctor name callers.
func (c localCluster) Callers(ctx context.Context, q *pb.CallersRequest) (*pb.CallersResponse, error) {
	if diagnosis, ok := c.service.(pb.DiagnosisServer); ok {
		return ask(ctx, c.filter, diagnosis.Callers, q)
	}
	return new(pb.CallersResponse), nil
}

// ask calls a method for at most questionTimeout, and filters its outcome.
func ask[Q any, R proto.Message](
	ctx context.Context, filter *redact.Filter, method func(context.Context, Q) (R, error), request Q,
) (none R, _ error) {
	ctx, cancel := context.WithTimeout(ctx, questionTimeout)
	defer cancel()
	response, err := method(ctx, request)
	if err != nil {
		return none, filter.Error(err)
	}
	return filter.Message(response).(R), nil
}
