package history

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/node/ask"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	stepsMax = 180
	// stepsMin is the length of the timeline while the nodes remember less.
	stepsMin = 10
	// windowMin is the shortest time that a caller may ask for.
	windowMin = time.Minute
	// lag is how long ago the last step begins at least. Every node has recorded some of it by now.
	lag = 2 * Interval

	// A node that takes longer for an answer counts as not answering, and is not asked again during that call.
	nodeTimeout       = 2 * time.Second
	silentNodeTimeout = 500 * time.Millisecond

	// longAgo is before all steps.
	longAgo time.Duration = math.MinInt64
)

// stepLengths are multiples of Interval. The last divides kept into stepsMax steps.
var stepLengths = []time.Duration{2 * time.Second, 4 * time.Second, 6 * time.Second, 10 * time.Second, 20 * time.Second}

// The values of HistoryNode.gap.
const (
	gapRestarted = "restarted"
	gapSilent    = "not answering"
	gapRemoved   = "removed"
)

// Config is what a Service needs of its node. Its functions are called concurrently.
type Config struct {
	Recorder *Recorder
	Journal  *Journal
	// Ask calls Peer.NodeHistory.
	Ask func(ctx context.Context, address string, q *pb.NodeHistoryRequest) (*pb.NodeHistoryResponse, error)
	// Heard reports whether another node is heard at present.
	Heard func(shard.NodeID) bool
	// Shards returns the shards of the directory in order of key, or nil if it cannot be read in time.
	Shards        func(context.Context) []*pb.Descriptor
	ShardEvents   ShardEvents
	ClusterEvents ClusterEvents
	WallClock     func() time.Time
}

// Service answers for the whole cluster. It is safe for concurrent use.
type Service struct {
	cfg      Config
	heatMaps chan struct{} // a semaphore
	copies   *copies
}

// NewService returns the service of a node.
func NewService(cfg Config) *Service {
	require.Fields(cfg)
	require.Fields(cfg.ShardEvents)
	require.Fields(cfg.ClusterEvents)
	copies := newCopies(cfg.Recorder.cfg.Now(), time.Duration(cfg.WallClock().UnixNano()))
	return &Service{cfg, make(chan struct{}, heatMapsMax), copies}
}

// Copy brings the copies of the nodes' figures up to date. It does not dial nodes that are not heard.
func (s *Service) Copy(ctx context.Context) {
	v := s.newSurvey()
	v.nodes = slices.DeleteFunc(v.nodes, func(n *surveyed) bool { return n.id != v.Recorder.cfg.Node && !v.Heard(n.id) })
	s.copies.refresh(ctx, v)
}

// NodeHistory answers Peer.NodeHistory.
func (s *Service) NodeHistory(q *pb.NodeHistoryRequest) (*pb.NodeHistoryResponse, error) {
	answer, err := s.cfg.Recorder.NodeHistory(q)
	if err != nil {
		return nil, err
	}
	now := s.cfg.Recorder.cfg.Now()
	if q.Series && q.Copies {
		answer.Copies = s.copies.describe(gridOf(q, now), now)
	}
	if q.ClusterEvents {
		answer.ClusterEvents = s.cfg.Journal.describe()
		answer.Events, answer.EventsOmitted = s.unstoredEvents(allKeys)
	}
	if q.Sample {
		answer.Events, answer.EventsOmitted = s.unstoredEvents(shard.Span{Start: q.Start, End: q.End})
	}
	return answer, nil
}

// survey is the questions of one call to all nodes.
type survey struct {
	Config
	answerHere  func(*pb.NodeHistoryRequest) (*pb.NodeHistoryResponse, error)
	now         func() time.Duration
	began, wall time.Duration // the same moment on both clocks
	nodes       []*surveyed   // in order of ID
	grid        grid
	startUnix   float64
}

// surveyed is a node in a survey.
type surveyed struct {
	id      shard.NodeID
	address string
	absence string        // why it is not asked any more; one of the gaps
	joined  time.Duration // no figures are missing before it
	left    time.Duration // when a removed node was last seen

	answer  *pb.NodeHistoryResponse // to the last question; nil if it is absent
	askedAt time.Duration
	steps   []*pb.NodeStep // of the answer, or of the node's copy
}

// newSurvey begins a call.
func (s *Service) newSurvey() *survey {
	v := &survey{Config: s.cfg, answerHere: s.NodeHistory, now: s.cfg.Recorder.cfg.Now}
	v.began, v.wall = v.now(), time.Duration(v.WallClock().UnixNano())
	for id, address := range s.cfg.Recorder.cfg.Addresses() {
		v.add(&surveyed{id: id, address: address, joined: longAgo})
	}
	return v
}

func (v *survey) find(id shard.NodeID) (int, bool) {
	return slices.BinarySearchFunc(v.nodes, id, func(n *surveyed, id shard.NodeID) int { return cmp.Compare(n.id, id) })
}

// node returns nil if the survey does not have the node.
func (v *survey) node(id shard.NodeID) *surveyed {
	if i, ok := v.find(id); ok {
		return v.nodes[i]
	}
	return nil
}

// add does nothing if the survey has the node.
func (v *survey) add(n *surveyed) {
	if i, ok := v.find(n.id); !ok {
		v.nodes = slices.Insert(v.nodes, i, n)
	}
}

func (v *survey) addRemoved(id shard.NodeID, left time.Duration) {
	v.add(&surveyed{id: id, absence: gapRemoved, joined: longAgo, left: left})
}

// chooseWindow chooses the steps of so many seconds, and adds the nodes that were removed in that time.
func (v *survey) chooseWindow(window uint32, remembered func() time.Duration) error {
	length := time.Duration(window) * time.Second
	if window != 0 && (length < windowMin || length > kept) {
		return &shard.InvalidError{Field: "seconds", Reason: fmt.Sprintf("is %d; ask for %.0f to %.0f, or 0 for all that the nodes remember", window, windowMin.Seconds(), kept.Seconds())}
	}
	if window == 0 {
		length = remembered()
	}
	v.chooseGrid(length, window == 0)
	_, lastSeen := v.Recorder.recorded()
	for id, at := range lastSeen {
		if at > v.grid.start {
			v.addRemoved(id, at)
		}
	}
	return nil
}

// remembered returns how far back any node remembers.
func (v *survey) remembered(ctx context.Context) (longest time.Duration) {
	v.ask(ctx, new(pb.NodeHistoryRequest))
	for _, n := range v.nodes {
		longest = max(longest, seconds(n.answer.GetAgeSeconds()))
	}
	return longest
}

// chooseGrid lets steps begin at multiples of their length on the wall clock, so that they stay in place from call to call. With fit,
// none begins more than length ago.
func (v *survey) chooseGrid(length time.Duration, fit bool) {
	step := stepOf(length)
	end := v.endOfSteps(step)
	steps := int((length + step - 1) / step)
	if fit {
		steps = min(max(int((length-(v.began-end))/step), stepsMin), stepsMax)
	}
	start := end - time.Duration(steps)*step
	v.grid, v.startUnix = grid{start, step, steps}, (v.wall - (v.began - start)).Seconds()
}

// stepOf returns the shortest step that divides a length into at most stepsMax.
func stepOf(length time.Duration) time.Duration {
	suffices := func(step time.Duration) bool { return step*stepsMax >= min(length, kept) }
	return stepLengths[slices.IndexFunc(stepLengths, suffices)]
}

// endOfSteps returns when the last step of a length ends.
func (v *survey) endOfSteps(step time.Duration) time.Duration {
	return v.began - (v.wall - (v.wall - lag).Truncate(step)) + step
}

// ask asks all nodes that are not absent about the survey's steps.
func (v *survey) ask(ctx context.Context, q *pb.NodeHistoryRequest) {
	v.askEach(ctx, func(*surveyed) *pb.NodeHistoryRequest { return v.grid.question(proto.CloneOf(q), v.now()) })
}

// askEach asks the nodes that are not absent and for which there is a question, at the same time.
func (v *survey) askEach(ctx context.Context, questionFor func(*surveyed) *pb.NodeHistoryRequest) {
	self := &v.Recorder.cfg
	addresses, questions := map[shard.NodeID]string{}, map[shard.NodeID]*pb.NodeHistoryRequest{}
	for _, n := range v.nodes {
		if n.absence != "" {
			continue
		}
		if q := questionFor(n); q != nil {
			n.askedAt, addresses[n.id], questions[n.id] = v.now(), n.address, q
		}
	}
	ask.Wait(self.Cluster, addresses, func(id shard.NodeID, address string) (*pb.NodeHistoryResponse, error) {
		if id == self.Node {
			return v.answerHere(questions[id])
		}
		ctx, cancel := context.WithTimeout(ctx, v.timeout(ctx, id))
		defer cancel()
		return v.Ask(ctx, address, questions[id])
	}, func(id shard.NodeID, answer *pb.NodeHistoryResponse, err error) {
		n := v.node(id)
		if err != nil {
			n.answer, n.absence = nil, gapSilent
		} else {
			n.answer = answer
		}
		n.steps = n.answer.GetSteps()
		if n.answer != nil && !n.answer.Restarted {
			n.joined = n.since()
		}
	})
}

// timeout leaves the caller half of its time.
func (v *survey) timeout(ctx context.Context, id shard.NodeID) time.Duration {
	timeout := nodeTimeout
	if !v.Heard(id) {
		timeout = silentNodeTimeout
	}
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	return timeout
}

// step returns a node's figures for a step, or nil if it has none.
func (n *surveyed) step(i int) *pb.NodeStep {
	if i < len(n.steps) && n.steps[i].Recorded {
		return n.steps[i]
	}
	return nil
}

// gap returns why a node lacks figures for a step. It is empty if the node has them, or was not one of the cluster then.
func (v *survey) gap(n *surveyed, i int) string {
	start := v.grid.start + time.Duration(i)*v.grid.step
	switch {
	case n.step(i) != nil, start <= n.joined, n.absence == gapRemoved && start > n.left:
		return ""
	case n.absence != "":
		return n.absence
	case start > n.since():
		return gapSilent // it is late with its last slots
	}
	return gapRestarted
}

// since returns when the figures of a node begin.
func (n *surveyed) since() time.Duration { return n.askedAt - seconds(n.answer.AgeSeconds) }

// timeline describes the answers to the last question.
func (v *survey) timeline() *pb.Timeline {
	t := &pb.Timeline{StartUnix: v.startUnix, StepSeconds: uint32(v.grid.step.Seconds()), Steps: uint32(v.grid.steps), MissingNodes: make([]uint32, v.grid.steps)}
	for _, n := range v.nodes {
		described := &pb.HistoryNode{Id: uint64(n.id)}
		if n.answer != nil {
			described.SinceUnix = v.unix(n.since())
		}
		for i := range t.MissingNodes {
			if gap := v.gap(n, i); gap != "" {
				t.MissingNodes[i]++
				described.Gap = gap
			}
		}
		t.Nodes = append(t.Nodes, described)
	}
	return t
}

// unix returns a time of this node's monotonic clock on the wall clock.
func (v *survey) unix(at time.Duration) float64 {
	return v.startUnix + (at - v.grid.start).Round(time.Millisecond).Seconds()
}
