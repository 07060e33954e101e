package prod

import "sync"

// pool runs steps on several goroutines. Each takes one step at a time: a step may wait for a
// disk, and must not hold up those after it.
//
// A goroutine starts when a step finds none idle, and the one that was idle last is woken first. So a large pool that
// is little used keeps few stacks, and these in the CPU's caches.
//
// Invariant: a goroutine becomes idle only if no step is pending, both under mu.
type pool struct {
	start func() // starts a goroutine that calls run; called under mu

	mu struct {
		sync.Mutex
		closed    bool
		pending   []func() // those before head are taken
		head      int
		idle      []chan struct{} // each wakes one goroutine
		unstarted int
	}
}

// Submit implements env.Queue.
func (p *pool) Submit(step func()) {
	p.mu.Lock()
	if p.mu.closed {
		p.mu.Unlock()
		return
	}
	p.mu.pending = append(p.mu.pending, step)
	var wake chan struct{}
	if n := len(p.mu.idle); n > 0 {
		wake, p.mu.idle = p.mu.idle[n-1], p.mu.idle[:n-1]
	} else if p.mu.unstarted > 0 {
		p.mu.unstarted--
		p.start()
	}
	p.mu.Unlock()
	if wake != nil {
		wake <- struct{}{}
	}
}

func (p *pool) run() {
	wake := make(chan struct{}, 1)
	for {
		step := p.take(wake)
		if step == nil {
			return
		}
		step()
	}
}

// take waits for a step and returns it, or nil once the pool is closed.
func (p *pool) take(wake chan struct{}) func() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.mu.head == len(p.mu.pending) && !p.mu.closed {
		p.mu.idle = append(p.mu.idle, wake)
		p.mu.Unlock()
		<-wake
		p.mu.Lock()
	}
	if p.mu.closed {
		return nil
	}
	step := p.mu.pending[p.mu.head]
	p.mu.pending[p.mu.head] = nil
	p.mu.head++
	p.compact()
	return step
}

// compact removes the taken steps from pending when they are the larger part, so that the
// memory of a pool that is never empty stays bounded.
func (p *pool) compact() {
	switch n := len(p.mu.pending) - p.mu.head; {
	case n == 0:
		p.mu.pending = p.mu.pending[:0]
		if cap(p.mu.pending) > reusedCapMax {
			p.mu.pending = nil
		}
		p.mu.head = 0
	case p.mu.head >= 64 && p.mu.head > n:
		copy(p.mu.pending, p.mu.pending[p.mu.head:])
		clear(p.mu.pending[n:])
		p.mu.pending = p.mu.pending[:n]
		p.mu.head = 0
	}
}

func (p *pool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, wake := range p.mu.idle {
		wake <- struct{}{}
	}
	p.mu.closed, p.mu.idle = true, nil
	p.mu.pending, p.mu.head = nil, 0
}
