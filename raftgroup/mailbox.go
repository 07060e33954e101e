package raftgroup

import (
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kiloraft/kiloraft/shard"
)

// mailbox holds everything that waits for a group's next turn. It cannot grow without bound:
// bytes of proposals and messages have budgets of the host, reads a number per host, messages
// and ticks a number per group, and there are never more than a few of the rest.
type mailbox struct {
	taken mail // what the current turn processes; used on the turn only

	mu     sync.Mutex // guards what follows
	queued bool       // the group is in the run queue, in a round, or parked: see worker
	closed error      // why no mail is accepted any more; nil while it is
	mail
	// idleAcknowledgements is the number of further acknowledgements that do not wake the group (steady.go).
	idleAcknowledgements int
	// nextAllowedReplica is the lowest replica ID that may follow this replica on the node; 0
	// until there is evidence that this replica was removed. It is stored under mu, and only
	// grows.
	nextAllowedReplica atomic.Uint64
	// splitState: a split has written this replica's state. campaign: it is to campaign then.
	splitState, campaign bool
}

// mail is what one turn takes out of the mailbox.
type mail struct {
	storageResponses []storageResponse
	messages         []incomingMessage
	proposals        []*Proposal
	reads            []ReadRequest
	requests         []request
	ticks            int
	wake             bool              // support has ended or returned (support.go)
	snapshot         *receivedSnapshot // complete, and not stepped yet
	ingested         *ingestedSnapshot // the end of a large installation
}

// storageResponse is raft's message to itself that a write of its log is durable, or applied.
type storageResponse struct {
	instance uint64 // of the RawNode that asked for the write
	msg      *raftpb.Message
}

// incomingMessage is a message from another replica.
type incomingMessage struct {
	node     shard.NodeID
	bytes    int64  // counted against the host's budget
	startKey []byte // first key of the sender's shard, if it probes; else nil
	epoch    uint64 // in which this node supported the sender's when the message arrived; 0: it did not
	promised uint64 // the epoch of the sender's promise, if this is an answer; 0: there is none
	released uint64 // not 0 if replica msg.From does not lead any more; there is no other content then
	msg      *raftpb.Message
}

// request is something rare to do on a turn. Exactly one of its functions is called: run on a
// turn, or abandon if the group has stopped.
type request struct {
	run     func()
	abandon func(error)
}

func (m *mail) empty() bool {
	return len(m.storageResponses) == 0 && len(m.messages) == 0 && len(m.proposals) == 0 && len(m.reads) == 0 &&
		len(m.requests) == 0 && m.ticks == 0 && !m.wake && m.snapshot == nil && m.ingested == nil
}

// recycle empties m and keeps the memory of its slices, unless a burst has made them large.
func (m *mail) recycle() {
	m.storageResponses = recycled(m.storageResponses)
	m.messages = recycled(m.messages)
	m.proposals = recycled(m.proposals)
	m.reads = recycled(m.reads)
	m.requests = recycled(m.requests)
	m.ticks, m.wake, m.snapshot, m.ingested = 0, false, nil, nil
}

func recycled[T any](s []T) []T {
	if cap(s) > 256 {
		return nil
	}
	clear(s)
	return s[:0]
}

// take moves the waiting mail to b.taken, which must be empty.
func (b *mailbox) take() {
	b.mu.Lock()
	b.mail, b.taken = b.taken, b.mail
	b.mu.Unlock()
}

// shrink frees the memory of the slices that are empty. It is called on the turn.
func (b *mailbox) shrink() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, m := range [...]*mail{&b.mail, &b.taken} {
		if m.empty() {
			*m = mail{}
		}
	}
}

// takeTicks takes the ticks, and leaves the other mail.
func (b *mailbox) takeTicks() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := b.ticks
	b.ticks = 0
	return n
}

// takeIngested takes the end of a large installation, if it is there, and leaves the other
// mail.
func (b *mailbox) takeIngested() *ingestedSnapshot {
	b.mu.Lock()
	defer b.mu.Unlock()
	i := b.ingested
	b.ingested = nil
	return i
}

// takeSplitState reports whether a split has written the replica's state since the last call,
// and whether the replica is to campaign.
func (b *mailbox) takeSplitState() (written, campaign bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	written, campaign = b.splitState, b.campaign
	b.splitState = false
	return written, campaign
}

// release ends the group's turn: it clears the queued flag, unless something waits. removed
// reports whether the replica's removal needs no turn now (removal.atRest).
func (b *mailbox) release(removed bool, idleAcknowledgements int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	// A stopped replica loads no state: that of a removed one is deleted, and that of another
	// one waits for the next start.
	if !b.mail.empty() || b.splitState && b.closed == nil || b.nextAllowedReplica.Load() != 0 && !removed {
		return false
	}
	b.queued, b.idleAcknowledgements = false, idleAcknowledgements
	return true
}

// unlockAndWake ends a critical section that has put something into the mailbox.
func (g *Group) unlockAndWake() {
	wake := !g.mailbox.queued
	g.mailbox.queued = true
	g.mailbox.mu.Unlock()
	if wake {
		g.worker.enqueue(g)
	}
}

// unlockAfterMessage is unlockAndWake for a message of raft.
func (g *Group) unlockAfterMessage(m *raftpb.Message) {
	if g.mailbox.idleAcknowledgements > 0 && isAcknowledgement(m) {
		g.mailbox.idleAcknowledgements--
		g.mailbox.mu.Unlock()
		return
	}
	g.unlockAndWake()
}

// pushTick adds a tick. A stopped replica gets them too, for its inquiries.
func (g *Group) pushTick() {
	g.mailbox.mu.Lock()
	if g.removal.erased.Load() || g.mailbox.ticks >= ticksPendingMax {
		g.mailbox.mu.Unlock()
		return
	}
	g.mailbox.ticks++
	g.unlockAndWake()
}

// pushMessage adds a message, and reports whether there was room.
func (g *Group) pushMessage(m incomingMessage) bool {
	g.mailbox.mu.Lock()
	if g.mailbox.closed != nil || len(g.mailbox.messages) >= incomingPerGroupMax {
		g.mailbox.mu.Unlock()
		return false
	}
	g.mailbox.messages = append(g.mailbox.messages, m)
	g.unlockAfterMessage(m.msg)
	return true
}

// pushStorageResponse adds a response of this replica to itself. A group that has stopped needs none.
func (g *Group) pushStorageResponse(instance uint64, m *raftpb.Message) {
	g.mailbox.mu.Lock()
	if g.mailbox.closed != nil {
		g.mailbox.mu.Unlock()
		return
	}
	g.mailbox.storageResponses = append(g.mailbox.storageResponses, storageResponse{instance, m})
	g.unlockAfterMessage(m)
}

// push calls add to put something into the mailbox. If the group has stopped it returns the
// reason instead.
func (g *Group) push(add func(*mail)) error {
	g.mailbox.mu.Lock()
	if err := g.mailbox.closed; err != nil {
		g.mailbox.mu.Unlock()
		return err
	}
	add(&g.mailbox.mail)
	g.unlockAndWake()
	return nil
}

// pushRequest adds r, or abandons it at once if the group has stopped.
func (g *Group) pushRequest(r request) {
	if err := g.push(func(m *mail) { m.requests = append(m.requests, r) }); err != nil {
		r.abandon(err)
	}
}
