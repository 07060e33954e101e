package bundle

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/admin/doctor"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
)

// statusInterval is the time between the two samples that the doctor compares.
const statusInterval = 2 * time.Second

// The files of the answers.
const (
	statusBeforeFile = "status-before.json"
	statusFile       = "status.json"
	settingsFile     = "settings.json"
	operationsFile   = "operations.json"
	placementFile    = "placement.json"
	callersFile      = "callers.json"
)

// answer is the outcome of a call.
type answer struct {
	message proto.Message
	err     error
}

func answerOf(message proto.Message, err error) answer { return answer{message, err} }

// addCluster adds the answers about the cluster, and the doctor's findings in them.
func (b *Bundle) addCluster(ctx context.Context, c *connection.Conn) {
	answers := askCluster(ctx, c)
	if !b.cfg.ShowKeys {
		var messages []proto.Message
		for _, a := range answers {
			messages = append(messages, a.message)
		}
		anonymize(messages)
	}
	for name, a := range answers {
		var text []byte
		if a.err == nil {
			text, a.err = protojson.MarshalOptions{UseProtoNames: true, Multiline: true}.Marshal(a.message)
		}
		b.add(name, text, a.err)
	}
	cfg := doctor.Config{Cluster: &replay{answers: answers}, Plaintext: c.CertsDir == "", ErrorText: b.cfg.ErrorText}
	_, found, err := doctor.Examine(ctx, cfg)
	text := fmt.Appendf(nil, "problems: %d\n", doctor.CountProblems(found))
	for _, f := range found {
		text = fmt.Appendf(text, "\n%s: %s\n  meanwhile: %s\n  to do: %s\n", f.Severity, f.Summary(), f.Doing, f.Todo)
	}
	b.add("findings.txt", text, err)
}

// askCluster returns the answers by file. It asks all at once: without a majority some calls take their whole timeout.
func askCluster(ctx context.Context, c *connection.Conn) map[string]answer {
	var mu sync.Mutex
	var calls sync.WaitGroup
	answers := map[string]answer{}
	keep := func(name string, a answer) {
		mu.Lock()
		defer mu.Unlock()
		answers[name] = a
	}
	cluster := pb.NewClusterClient(c.Repeating())
	calls.Go(func() { keep(settingsFile, answerOf(c.ListSettings(ctx))) })
	calls.Go(func() { keep(operationsFile, answerOf(c.ListOperations(ctx))) })
	calls.Go(func() { keep(placementFile, answerOf(c.ExplainPlacement(ctx, 0, 0))) })
	calls.Go(func() { keep("limits.json", answerOf(cluster.ListLimits(ctx, &pb.ListLimitsRequest{}))) })
	calls.Go(func() {
		keep("history.json", answerOf(cluster.History(ctx, &pb.HistoryRequest{ByNode: true, Events: true})))
	})
	calls.Go(func() { keep(callersFile, answerOf(c.Callers(ctx, &pb.CallersRequest{}))) })
	calls.Go(func() {
		keep("callers-hour.json", answerOf(c.Callers(ctx, &pb.CallersRequest{Seconds: uint32(time.Hour.Seconds())})))
	})
	keep(statusBeforeFile, answerOf(c.StatusWithShards(ctx)))
	select {
	case <-time.After(statusInterval):
	case <-ctx.Done():
	}
	keep(statusFile, answerOf(c.StatusWithShards(ctx)))
	calls.Wait()
	return answers
}

// replay is a doctor.Cluster that repeats the answers.
type replay struct {
	answers map[string]answer
	sampled bool
}

func replayed[R proto.Message](a answer) (R, error) { return a.message.(R), a.err }

func (r *replay) StatusWithShards(context.Context) (*pb.StatusResponse, error) {
	name := statusFile
	if !r.sampled {
		name, r.sampled = statusBeforeFile, true
	}
	return replayed[*pb.StatusResponse](r.answers[name])
}

func (r *replay) ListOperations(context.Context) (*pb.ListOperationsResponse, error) {
	return replayed[*pb.ListOperationsResponse](r.answers[operationsFile])
}

func (r *replay) ListSettings(context.Context) (*pb.ListSettingsResponse, error) {
	return replayed[*pb.ListSettingsResponse](r.answers[settingsFile])
}

func (r *replay) ExplainPlacement(context.Context, uint64, uint64) (*pb.ExplainPlacementResponse, error) {
	return replayed[*pb.ExplainPlacementResponse](r.answers[placementFile])
}

func (r *replay) Callers(context.Context, *pb.CallersRequest) (*pb.CallersResponse, error) {
	return replayed[*pb.CallersResponse](r.answers[callersFile])
}
