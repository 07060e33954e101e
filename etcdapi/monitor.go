package etcdapi

// Invariant: no call waits for ever on a node that is cut off from the meta shard, or that stops.
//
// Streams, Lock and Campaign may wait without a request to the cluster that could time out. So the monitor asks for the newest
// revision on their behalf. An answer proves a leader with a majority. What the node believes of the leader is not enough: without
// a replica of the meta shard it may be stale, and every transfer of leadership has a moment without one.
//
// etcd's client gives its watches up after "no leader", and kube-apiserver then lists everything again. After "request
// timed out" it resumes them on its next endpoint. As in etcd, only calls with hasleader get the first, and new calls
// get it earlier than open ones. A new call without hasleader is ended by the next tick, and not refused: a client that
// has no other endpoint would ask again at once.

import (
	"context"
	"errors"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/shard"
)

// Silence is counted in ticks, so a pause of the process is none.
const (
	monitorTick = 500 * time.Millisecond
	// noLeaderTicks without an answer refuse new calls with hasleader, if the node knows no leader.
	noLeaderTicks = 6
	// cutOffTicks without an answer end all calls that the monitor has. They outlast an election, and the change of a
	// path around a broken link.
	cutOffTicks = 10
	// A busy leader answers late. So up to busyTicksMax ticks of a silence do not count, if the node knows a leader and
	// its requests have met congestion within busyMemory.
	busyTicksMax = 40
	busyMemory   = 10 * time.Second
	// coveredTimeout is the longest election timeout that noLeaderTicks outlast. The rest of a longer one does not
	// count.
	coveredTimeout = 2 * time.Second
)

// monitor has the calls that wait or need a leader. It is safe for concurrent use.
type monitor struct {
	overload        *overload.Monitor
	electionTimeout func() time.Duration

	mu           sync.Mutex
	calls        map[*rpc.Call]monitored
	silentTicks  int // since the first question that has no answer
	busyTicks    int // that silentTicks leaves out
	patientTicks int // likewise
	leaderKnown  bool
	stopping     bool
}

// monitored is what the monitor knows of a call.
type monitored struct {
	began       time.Time
	needsLeader bool
}

// add returns the status of a call that must not begin.
func (m *monitor) add(c *rpc.Call, needsLeader bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.stopsLocked(c):
		return rpctypes.ErrGRPCStopped
	case needsLeader && m.leaderlessLocked():
		return rpctypes.ErrGRPCNoLeader
	}
	m.calls[c] = monitored{time.Now(), needsLeader}
	if m.stopping && keepsAlive(c) {
		endKeepAlives(c, m.calls[c].began)
	}
	return nil
}

func (m *monitor) remove(c *rpc.Call) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.calls, c)
}

func (m *monitor) stopsLocked(c *rpc.Call) bool {
	return m.stopping && c.Method.Waits && !keepsAlive(c)
}

// verdictLocked returns the status with which an open call ends now, or nil.
func (m *monitor) verdictLocked(c *rpc.Call) error {
	switch {
	case m.stopsLocked(c):
		return rpctypes.ErrGRPCStopped
	case m.silentTicks >= cutOffTicks && m.calls[c].needsLeader:
		return rpctypes.ErrGRPCNoLeader
	case m.silentTicks >= cutOffTicks && c.Method.Name != pb.Maintenance_Snapshot_FullMethodName: // see askCluster
		return rpctypes.ErrGRPCTimeout
	}
	return nil
}

func (m *monitor) cutOff() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.silentTicks >= cutOffTicks
}

func (m *monitor) leaderless() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leaderlessLocked()
}

func (m *monitor) leaderlessLocked() bool {
	return m.silentTicks >= cutOffTicks || m.silentTicks >= noLeaderTicks && !m.leaderKnown
}

func (m *monitor) endCallsLocked() {
	for c := range m.calls {
		if err := m.verdictLocked(c); err != nil {
			c.Cancel(err)
		}
	}
}

// tick reports whether the meta shard should be asked. An idle node that knows a leader asks nothing.
func (m *monitor) tick(leaderKnown bool) (ask bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leaderKnown = leaderKnown
	if len(m.calls) == 0 && leaderKnown && m.silentTicks == 0 {
		return false
	}
	if m.silentTicks > 0 && time.Duration(m.patientTicks)*monitorTick < m.electionTimeout()-coveredTimeout {
		m.patientTicks++
		return true
	}
	busy := leaderKnown && m.overload.WasCongested(busyMemory)
	if busy && m.silentTicks == cutOffTicks-1 && m.busyTicks < busyTicksMax {
		m.busyTicks++
		return true
	}
	if m.silentTicks++; m.silentTicks >= cutOffTicks {
		m.endCallsLocked()
	}
	return true
}

// endWaits sends the streams and the waits for locks to other nodes. There is a leader, so hasleader changes nothing.
func (m *monitor) endWaits() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for c := range m.calls {
		if c.Method.Waits {
			c.Cancel(rpctypes.ErrGRPCTimeout)
		}
	}
}

func (m *monitor) answered() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.silentTicks, m.busyTicks, m.patientTicks = 0, 0, 0
}

func (m *monitor) stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stopping = true
	m.endCallsLocked()
	for c, known := range m.calls {
		if keepsAlive(c) {
			endKeepAlives(c, known.began)
		}
	}
}

// Monitor ends calls that would wait in vain. When Config.Stopping is closed it ends all calls that wait, and returns. Call it once.
func (s *Server) Monitor() {
	defer s.monitor.stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	ticker := time.NewTicker(monitorTick)
	defer ticker.Stop()
	answers, asking := make(chan error, 1), false
	reported := 0
	for {
		select {
		case <-s.cfg.Stopping:
			return
		case err := <-answers:
			if errors.Is(err, shard.ErrStandby) {
				s.standby.notice(err)
				s.monitor.endWaits()
				err = nil
			}
			if asking = false; err == nil || errors.Is(err, client.ErrBusy) { // overload is no reason to end watches
				s.monitor.answered()
			}
		case <-ticker.C:
			reported = s.reportMemory(reported)
			if s.cfg.Partitioned() {
				s.monitor.endWaits()
			}
			leader, term := s.cfg.MetaLeader()
			s.leaders.see(leader, term)
			if s.monitor.tick(leader != 0) && !asking {
				asking = true
				go func() { answers <- s.cfg.PollLeader(ctx) }()
			}
		}
	}
}

// reportMemory calls Config.OnMemory if there is a change, and returns what it knows now.
func (s *Server) reportMemory(reported int) int {
	const stepBytes = 16 << 20
	bytes, _ := s.budget.Usage()
	if bytes -= bytes % stepBytes; bytes != reported && s.cfg.OnMemory != nil {
		s.cfg.OnMemory(int64(bytes))
	}
	return bytes
}

// Wait returns when the handlers of all streams have returned. Call it after the gRPC server has stopped.
func (s *Server) Wait() { s.calls.Wait() }
