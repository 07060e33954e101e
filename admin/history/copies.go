package history

// A node's figures would end with its process, and the cluster's sums of the past would shrink. So every node copies
// the figures of all nodes, its own included, and draws series only from these copies.
//
// A copy divides time into cells of one Interval. A cell is filled once, so what was drawn stays:
//
//	every CopyInterval, and for each series   ask each node for the cells after the last one of its copy
//	after a start                             fill the holes from the copies of the node that has run the longest
//	after 6 minutes                           let slotsMerged neighbouring cells share their mean

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// CopyInterval is the time between two calls of Service.Copy.
	CopyInterval = 2 * Interval

	// Each of the two ranges of cells fits into one question. Together they cover the longest timeline.
	recentCells = stepsMax - slotsMerged
	oldCells    = int(kept/Interval) + 2*slotsMerged - recentCells

	// inheritedStepsMax bounds the steps of today's nodes in one answer, to about 1 MiB. Removed nodes add theirs.
	inheritedStepsMax = 256
)

// copies has a copy of each node's figures. It is safe for concurrent use.
type copies struct {
	origin time.Duration // of cell 0

	mu        sync.Mutex
	byNode    map[shard.NodeID]*nodeCopy
	inherited time.Duration // the earliest start of this node and of those whose copies it has taken
}

// nodeCopy is the figures of one node.
type nodeCopy struct {
	cells  map[int]*pb.NodeStep // the steps are immutable
	end    int                  // follows the last cell
	merged int                  // the cells before it share their means
	joined time.Duration        // as in surveyed
}

// cellRange is the cells [first, end), in steps of width cells.
type cellRange struct{ first, end, width int }

// split divides a range into ranges of at most so many steps.
func (r cellRange) split(steps int) (ranges []cellRange) {
	for first := r.first; first < r.end; first += steps * r.width {
		ranges = append(ranges, cellRange{first, min(first+steps*r.width, r.end), r.width})
	}
	return ranges
}

// newCopies aligns the cells with the steps of all timelines, and lets those of the last hours have positive numbers.
func newCopies(now, wall time.Duration) *copies {
	origin := now - wall%(slotsMerged*Interval) - 3*kept
	return &copies{origin: origin, byNode: map[shard.NodeID]*nodeCopy{}, inherited: now}
}

// cellAt returns the cell that begins nearest to a time.
func (c *copies) cellAt(at time.Duration) int { return int((at - c.origin + Interval/2) / Interval) }

func (c *copies) startOf(cell int) time.Duration { return c.origin + time.Duration(cell)*Interval }

func (c *copies) rangeOf(g grid) cellRange {
	return cellRange{c.cellAt(g.start), c.cellAt(g.end()), max(int(g.step/Interval), 1)}
}

func (c *copies) question(r cellRange, v *survey) *pb.NodeHistoryRequest {
	g := grid{c.startOf(r.first), time.Duration(r.width) * Interval, max(r.end-r.first, 0) / r.width}
	return g.question(&pb.NodeHistoryRequest{Series: true, Keys: true}, v.now())
}

// refresh brings the copies of a survey's nodes up to date.
func (c *copies) refresh(ctx context.Context, v *survey) {
	end := c.cellAt(v.endOfSteps(Interval))
	border := (end - recentCells) / slotsMerged * slotsMerged
	old, recent := cellRange{border - oldCells, border, slotsMerged}, cellRange{border, end, 1}
	c.fetch(ctx, v, old)
	c.fetch(ctx, v, recent)
	steps := max(inheritedStepsMax/max(len(v.nodes), 1), 1)
	c.inherit(ctx, v, append(old.split(steps), recent.split(steps)...)...)
	c.age(old)
}

// fetch asks each node for those cells of a range that follow its copy. Even for none, a question for recent cells
// shows whether the node answers.
func (c *copies) fetch(ctx context.Context, v *survey, r cellRange) {
	asked := map[*surveyed]cellRange{}
	v.askEach(ctx, func(n *surveyed) *pb.NodeHistoryRequest {
		lacking := cellRange{max(r.first, c.endOf(n.id)/r.width*r.width), r.end, r.width}
		if lacking.first >= r.end && r.width > 1 {
			return nil
		}
		asked[n] = lacking
		return c.question(lacking, v)
	})
	for n, lacking := range asked {
		if n.answer != nil {
			c.fill(lacking, n.answer, n.askedAt)
		}
	}
}

// inherit takes the copies of the node that has run the longest, unless those of an older one were taken. They have
// this node's past before its restart, and that of nodes that are gone.
func (c *copies) inherit(ctx context.Context, v *survey, ranges ...cellRange) {
	var oldest *surveyed
	c.mu.Lock()
	since := c.inherited - Interval // ages are not exact
	c.mu.Unlock()
	for _, n := range v.nodes {
		if n.answer != nil && n.since() < since {
			oldest, since = n, n.since()
		}
	}
	if oldest == nil {
		return
	}
	for _, r := range ranges {
		q := c.question(r, v)
		q.Copies = true
		v.askEach(ctx, func(n *surveyed) *pb.NodeHistoryRequest {
			if n != oldest {
				return nil
			}
			return q
		})
		if oldest.answer == nil {
			return
		}
		for _, answer := range oldest.answer.Copies {
			c.fill(r, answer, oldest.askedAt)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inherited = min(c.inherited, since)
}

func (c *copies) endOf(id shard.NodeID) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := c.byNode[id]; n != nil {
		return n.end
	}
	return 0
}

// fill puts the steps of an answer into the empty cells of a range.
func (c *copies) fill(r cellRange, answer *pb.NodeHistoryResponse, askedAt time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.byNode[shard.NodeID(answer.NodeId)]
	if n == nil {
		n = &nodeCopy{cells: map[int]*pb.NodeStep{}, joined: longAgo}
		c.byNode[shard.NodeID(answer.NodeId)] = n
	}
	if !answer.Restarted {
		n.joined = askedAt - seconds(answer.AgeSeconds)
	}
	for i := range min(len(answer.Steps)*r.width, r.end-r.first) {
		if cell, step := r.first+i, answer.Steps[i/r.width]; step.Recorded && n.cells[cell] == nil {
			n.cells[cell], n.end = step, max(n.end, cell+1)
		}
	}
}

// age merges the old cells, and drops what lies before them.
func (c *copies) age(old cellRange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, n := range c.byNode {
		if n.merged < old.end {
			maps.DeleteFunc(n.cells, func(cell int, _ *pb.NodeStep) bool { return cell < old.first })
		}
		for n.merged = max(n.merged, old.first); n.merged < old.end; n.merged += slotsMerged {
			shared := meanWithKeys(n.filled(n.merged, n.merged+slotsMerged))
			for cell := n.merged; cell < n.merged+slotsMerged; cell++ {
				if n.cells[cell] != nil {
					n.cells[cell] = shared
				}
			}
		}
		if len(n.cells) == 0 && n.joined < c.startOf(old.first) {
			delete(c.byNode, id)
		}
	}
}

// filled returns the steps of the cells [first, end) that have one.
func (n *nodeCopy) filled(first, end int) (steps []*pb.NodeStep) {
	for cell := first; cell < end; cell++ {
		if step := n.cells[cell]; step != nil {
			steps = append(steps, step)
		}
	}
	return steps
}

// steps returns a node's figures for a range. A step with a hole has none: the rest of it says nothing about the hole.
// It is called under mu.
func (c *copies) steps(n *nodeCopy, r cellRange, average func([]*pb.NodeStep) *pb.NodeStep) (steps []*pb.NodeStep) {
	for first := r.first; first < r.end; first += r.width {
		end := min(first+r.width, r.end)
		step := average(n.filled(first, end))
		for cell := first; cell < end; cell++ {
			if n.cells[cell] == nil && c.startOf(cell) > n.joined {
				step = new(pb.NodeStep)
			}
		}
		steps = append(steps, step)
	}
	return steps
}

// remembered returns how far back any copy goes.
func (c *copies) remembered(now time.Duration) (longest time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.byNode {
		for cell := range n.cells {
			longest = max(longest, now-c.startOf(cell))
		}
	}
	return longest
}

// addNodes adds the nodes to a survey that only a copy remembers, and tells it when each node has joined.
func (c *copies) addNodes(v *survey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, n := range c.byNode {
		if n.end > c.cellAt(v.grid.start) {
			v.addRemoved(id, c.startOf(n.end)+CopyInterval+lag) // it may have served that long
		}
		if target := v.node(id); target != nil {
			target.joined = n.joined
		}
	}
}

// draw gives the nodes of a survey the steps of their copies.
func (c *copies) draw(v *survey) {
	c.addNodes(v)
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.rangeOf(v.grid)
	r.end = min(r.end, c.cellAt(v.endOfSteps(Interval)))
	for _, target := range v.nodes {
		if n := c.byNode[target.id]; n != nil {
			target.steps = c.steps(n, r, mean)
		}
	}
}

// describe returns all copies, for a node that inherits them.
func (c *copies) describe(g grid, now time.Duration) (all []*pb.NodeHistoryResponse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, n := range c.byNode {
		described := &pb.NodeHistoryResponse{NodeId: uint64(id), Restarted: n.joined == longAgo}
		described.Steps = c.steps(n, c.rangeOf(g), meanWithKeys)
		if !described.Restarted {
			described.AgeSeconds = (now - n.joined).Seconds()
		}
		all = append(all, described)
	}
	return all
}

// mean returns the average of recorded steps. That of none is not recorded.
func mean(steps []*pb.NodeStep) *pb.NodeStep {
	if len(steps) == 0 {
		return new(pb.NodeStep)
	}
	if !slices.ContainsFunc(steps, func(step *pb.NodeStep) bool { return step != steps[0] }) {
		return steps[0]
	}
	var reads, writes, clientReads, clientWrites histogram
	m, weight := &pb.NodeStep{Recorded: true}, 1/float32(len(steps))
	for _, step := range steps {
		reads.add(step.Reads)
		writes.add(step.Writes)
		clientReads.add(step.ClientReads)
		clientWrites.add(step.ClientWrites)
		m.Errors += step.Errors * weight
		m.CpuCores += step.CpuCores * weight
		m.DiskBytes += step.DiskBytes * weight
		m.Leaders += step.Leaders * weight
		m.MemoryBytes += step.MemoryBytes * weight
		m.Watches += step.Watches * weight
		m.Syncs += step.Syncs * weight
		m.SyncSeconds += step.SyncSeconds * weight
	}
	m.Reads, m.Writes = reads.scaled(weight), writes.scaled(weight)
	m.ClientReads, m.ClientWrites = clientReads.scaled(weight), clientWrites.scaled(weight)
	return m
}
