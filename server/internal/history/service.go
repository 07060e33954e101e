package history

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/server/internal/ask"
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
)

// stepLengths are multiples of Interval. The last divides kept into stepsMax steps.
var stepLengths = []time.Duration{2 * time.Second, 4 * time.Second, 6 * time.Second, 10 * time.Second, 20 * time.Second}

// The values of HistoryNode.gap.
const (
	gapRestarted = "restarted"
	gapSilent    = "not answering"
	gapOlder     = "older version"
	gapRemoved   = "removed"
)

// Config is what a Service needs of its node. Its functions are called concurrently.
type Config struct {
	Recorder *Recorder
	// Ask calls Peer.NodeHistory.
	Ask func(ctx context.Context, address string, q *pb.NodeHistoryRequest) (*pb.NodeHistoryResponse, error)
	// Heard reports whether another node is heard at present.
	Heard func(shard.NodeID) bool
	// Shards returns the shards of the directory in order of key, or nil if it cannot be read in time.
	Shards    func(context.Context) []*pb.Descriptor
	WallClock func() time.Time
}

// Service answers for the whole cluster. It is safe for concurrent use.
type Service struct {
	cfg      Config
	heatMaps chan struct{} // a semaphore
}

// NewService returns the service of a node.
func NewService(cfg Config) *Service { return &Service{cfg, make(chan struct{}, heatMapsMax)} }

// survey is the questions of one call to all nodes.
type survey struct {
	Config
	now       func() time.Duration
	nodes     []*surveyed // in order of ID
	grid      grid
	startUnix float64
}

// surveyed is a node in a survey.
type surveyed struct {
	id      shard.NodeID
	address string
	absence string        // why it is not asked any more; one of the gaps
	left    time.Duration // when a removed node was last seen

	answer  *pb.NodeHistoryResponse // to the last question; nil if it is absent
	askedAt time.Duration
}

// survey begins a call that asks for so many seconds.
func (s *Service) survey(ctx context.Context, window uint32) (*survey, error) {
	length := time.Duration(window) * time.Second
	if window != 0 && (length < windowMin || length > kept) {
		return nil, &shard.InvalidError{Field: "seconds", Reason: fmt.Sprintf("is %d; ask for %.0f to %.0f, or 0 for all that the nodes remember", window, windowMin.Seconds(), kept.Seconds())}
	}
	v := &survey{Config: s.cfg, now: s.cfg.Recorder.cfg.Now}
	addresses := s.cfg.Recorder.cfg.Addresses()
	for id, address := range addresses {
		v.nodes = append(v.nodes, &surveyed{id: id, address: address})
	}
	if window == 0 {
		length = v.remembered(ctx)
	}
	v.chooseGrid(length, window == 0)
	_, lastSeen := s.cfg.Recorder.recorded()
	for id, at := range lastSeen {
		if _, member := addresses[id]; !member && at > v.grid.start {
			v.nodes = append(v.nodes, &surveyed{id: id, absence: gapRemoved, left: at})
		}
	}
	slices.SortFunc(v.nodes, func(a, b *surveyed) int { return cmp.Compare(a.id, b.id) })
	return v, nil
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
	step := stepLengths[slices.IndexFunc(stepLengths, func(step time.Duration) bool { return step*stepsMax >= min(length, kept) })]
	now, wall := v.now(), time.Duration(v.WallClock().UnixNano())
	end := (wall - lag).Truncate(step) + step
	steps := int((length + step - 1) / step)
	if fit {
		steps = min(max(int((length-(wall-end))/step), stepsMin), stepsMax)
	}
	start := end - time.Duration(steps)*step
	v.grid, v.startUnix = grid{now - (wall - start), step, steps}, start.Seconds()
}

// ask asks all nodes that are not absent, at the same time.
func (v *survey) ask(ctx context.Context, q *pb.NodeHistoryRequest) {
	now := v.now()
	q.StartAgeSeconds, q.StepSeconds, q.Steps = (now - v.grid.start).Seconds(), uint32(v.grid.step.Seconds()), uint32(v.grid.steps)
	self, addresses := &v.Recorder.cfg, make(map[shard.NodeID]string)
	for _, n := range v.nodes {
		if n.absence == "" {
			n.askedAt, addresses[n.id] = now, n.address
		}
	}
	ask.Wait(self.Cluster, addresses, func(id shard.NodeID, address string) (*pb.NodeHistoryResponse, error) {
		if id == self.Node {
			return v.Recorder.NodeHistory(proto.CloneOf(q))
		}
		ctx, cancel := context.WithTimeout(ctx, v.timeout(ctx, id))
		defer cancel()
		return v.Ask(ctx, address, proto.CloneOf(q))
	}, func(id shard.NodeID, answer *pb.NodeHistoryResponse, err error) {
		n := v.nodes[slices.IndexFunc(v.nodes, func(n *surveyed) bool { return n.id == id })]
		switch {
		case status.Code(err) == codes.Unimplemented:
			n.answer, n.absence = nil, gapOlder
		case err != nil:
			n.answer, n.absence = nil, gapSilent
		default:
			n.answer = answer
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
	if steps := n.answer.GetSteps(); i < len(steps) && steps[i].Recorded {
		return steps[i]
	}
	return nil
}

// gap returns why a node lacks figures for a step. It is empty if the node has them, or was not one of the cluster then.
func (v *survey) gap(n *surveyed, i int) string {
	start := v.grid.start + time.Duration(i)*v.grid.step
	switch {
	case n.step(i) != nil, n.absence == gapRemoved && start > n.left:
		return ""
	case n.absence != "":
		return n.absence
	case start > n.since():
		return gapSilent // it is late with its last slots
	case n.answer.Restarted:
		return gapRestarted
	}
	return ""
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
