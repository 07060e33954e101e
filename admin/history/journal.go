package history

// Every node notes the changes of leaders, nodes and settings that it sees, so an event outlasts any one node. The
// called node merges the journals (events.go).

import (
	"iter"
	"slices"
	"strconv"
	"sync"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// The values of ClusterEvent.kind.
const (
	eventJoined    = "joined"
	eventRestarted = "restarted"
	eventRemoved   = "removed"
	eventSilent    = "silent"
	eventHeard     = "heard"
	eventLeaders   = "leaders"
	eventSetting   = "setting"
)

// A node's death changes thousands of leaders. These have a bound of their own, or they would displace their cause.
const leaderEventsMax, otherEventsMax = 4096, 512

// catchUp is how long after its start a node may still learn what has happened while it was away.
const catchUp = 30 * time.Second

// Journal has the events that one node has seen. It is safe for concurrent use, but only one goroutine calls Observe.
type Journal struct {
	now     func() time.Duration
	self    shard.NodeID
	started time.Duration

	// Owned by the caller of Observe:
	nodes          map[shard.NodeID]NodeState
	silent         map[shard.NodeID]bool // were heard, and are not
	leaders, spare []shardLeader         // in order of shard

	mu                        sync.Mutex
	leaderEvents, otherEvents []event // the oldest first
}

// NodeState is what a node knows of another one.
type NodeState struct {
	Incarnation uint64
	Heard       bool
}

type shardLeader struct {
	shard shard.ID
	node  shard.NodeID
}

// event has the fields of pb.ClusterEvent.
type event struct {
	at           time.Duration
	kind         string
	node, source shard.NodeID
	shard        shard.ID
	name, value  string
}

// NewJournal returns a journal that has the start of its node.
func NewJournal(now func() time.Duration, self shard.NodeID, incarnation uint64) *Journal {
	j := &Journal{now: now, self: self, started: now(), silent: map[shard.NodeID]bool{}}
	j.add(startOf(self, incarnation))
	return j
}

func startOf(id shard.NodeID, incarnation uint64) event {
	if incarnation <= 1 {
		return event{kind: eventJoined, node: id}
	}
	return event{kind: eventRestarted, node: id, value: strconv.FormatUint(incarnation, 10)}
}

// SettingChanged notes the new value of a setting.
func (j *Journal) SettingChanged(name, value string) {
	j.add(event{kind: eventSetting, name: name, value: value})
}

// Observe notes what has changed since its last call. It takes over nodes. leaders yields the node's replicas in
// order of shard, each with its leader's node or 0.
func (j *Journal) Observe(nodes map[shard.NodeID]NodeState, leaders iter.Seq2[shard.ID, shard.NodeID]) {
	delete(nodes, j.self)
	if j.now() >= j.started+catchUp {
		j.observeMembers(nodes)
	}
	j.observeContact(nodes)
	j.nodes = nodes
	j.observeLeaders(leaders)
}

func (j *Journal) observeMembers(nodes map[shard.NodeID]NodeState) {
	for id, n := range nodes {
		if before, known := j.nodes[id]; !known || n.Incarnation > max(before.Incarnation, 1) {
			j.add(startOf(id, n.Incarnation))
		}
	}
	for id := range j.nodes {
		if _, stays := nodes[id]; !stays {
			j.add(event{kind: eventRemoved, node: id})
			delete(j.silent, id)
		}
	}
}

func (j *Journal) observeContact(nodes map[shard.NodeID]NodeState) {
	for id, n := range nodes {
		switch {
		case j.nodes[id].Heard && !n.Heard:
			j.add(event{kind: eventSilent, node: id})
			j.silent[id] = true
		case j.silent[id] && n.Heard:
			j.add(event{kind: eventHeard, node: id})
			delete(j.silent, id)
		}
	}
}

func (j *Journal) observeLeaders(leaders iter.Seq2[shard.ID, shard.NodeID]) {
	before, current := j.leaders, j.spare[:0]
	for id, node := range leaders {
		for len(before) > 0 && before[0].shard < id {
			before = before[1:]
		}
		var last shard.NodeID
		if len(before) > 0 && before[0].shard == id {
			last = before[0].node
		}
		switch {
		case node == 0: // an election is under way
			node = last
		case last != 0 && last != node:
			j.add(event{kind: eventLeaders, shard: id, source: last, node: node})
		}
		current = append(current, shardLeader{id, node})
	}
	j.leaders, j.spare = current, j.leaders
}

func (j *Journal) add(e event) {
	j.mu.Lock()
	defer j.mu.Unlock()
	events, countMax := &j.otherEvents, otherEventsMax
	if e.kind == eventLeaders {
		events, countMax = &j.leaderEvents, leaderEventsMax
	}
	e.at = j.now()
	*events = append((*events)[max(len(*events)+1-countMax, 0):], e)
}

// describe returns all events, with their ages.
func (j *Journal) describe() (described []*pb.ClusterEvent) {
	j.mu.Lock()
	events, now := slices.Concat(j.otherEvents, j.leaderEvents), j.now()
	j.mu.Unlock()
	for _, e := range events {
		d := &pb.ClusterEvent{Kind: e.kind, AgeSeconds: (now - e.at).Seconds(), Node: uint64(e.node),
			SourceNode: uint64(e.source), Name: e.name, Value: e.value}
		if e.shard != 0 {
			d.Shards, d.Count = []uint64{uint64(e.shard)}, 1
		}
		described = append(described, d)
	}
	return described
}
