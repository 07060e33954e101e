package raftgroup

import (
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/env/envtest"
	"github.com/kiloraft/kiloraft/test/kit/planted"
)

// newLoop returns the environment of a cluster. The seed decides which queue runs next.
func newLoop(seed uint64) *envtest.Env {
	e := envtest.New(seed*2 + 1)
	e.Shuffle = true
	return e
}

// process is a node's part of the loop. When it has ended none of its steps run.
type process struct {
	*envtest.Env
	ended  bool
	paused bool
	// pausedAt is when the last pause began, and pauses how long all earlier ones have taken, by the loop's clock.
	pausedAt, pauses time.Duration
	stuck            string     // the queue with this name is paused
	held             []heldStep // steps that were due while it was paused
	// driftPPM is how much faster than the loop's its clock runs, in millionths.
	driftPPM int64
	// fixedRandom replaces all random numbers, unless it is 0. A simulated engine takes one for the time of each sync.
	fixedRandom uint64
}

func (p *process) Uint64() uint64 {
	if p.fixedRandom != 0 {
		return p.fixedRandom
	}
	return p.Env.Uint64()
}

func (p *process) rate() time.Duration { return 1_000_000 + time.Duration(p.driftPPM) }

func (p *process) Now() time.Duration {
	now := p.Env.Now()
	if planted.On(planted.ClockStopsInPause) {
		if p.paused {
			now = p.pausedAt
		}
		now -= p.pauses
	}
	return now * p.rate() / 1_000_000
}

func (p *process) AfterFunc(d time.Duration, q env.Queue, step func()) env.Timer {
	return p.Env.AfterFunc(d*1_000_000/p.rate(), q, step)
}

type heldStep struct {
	q    env.Queue
	step func()
}

func (p *process) NewQueue(name string) env.Queue {
	return &processQueue{p, name, p.Env.NewQueue(name)}
}
func (p *process) NewPool(name string, n int) env.Queue {
	return &processQueue{p, name, p.Env.NewPool(name, n)}
}

type processQueue struct {
	process *process
	name    string
	q       env.Queue
}

func (q *processQueue) Submit(step func()) {
	q.q.Submit(func() {
		switch {
		case q.process.ended:
		case q.process.paused, q.process.stuck == q.name && q.name != "":
			q.process.held = append(q.process.held, heldStep{q, step})
		default:
			step()
		}
	})
}
