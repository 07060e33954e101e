package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
)

// fault is a kind of fault. To add one, add a value to processFaults, networkFaults,
// lastingFaults, operatorActions or mergeActions.
type fault struct {
	kind string
	// durationMin and durationMax bound the time between injecting and healing.
	durationMin, durationMax time.Duration
	// background: other faults start before this one is healed.
	background bool
	// needsNamespaces: the fault needs network namespaces or small disks.
	needsNamespaces bool
	// inject injects the fault and describes it. All its random choices come from rnd. heal ends
	// the fault; it is nil if there is nothing to heal. errBusy means that no suitable node is
	// free. Any other error fails the run.
	inject injector
}

type injector func(nem *nemesis, rnd *rand.Rand) (what string, heal func() error, err error)

var errBusy = errors.New("all nodes have other faults")

// activeFaultsMax is the highest number of active faults, and of active operator actions.
const activeFaultsMax = 3

// nemesis injects faults into a cluster.
type nemesis struct {
	*cluster
	ctx          context.Context // ends when the faults are to be healed
	availability *availability
	kinds        []string // kinds of faults to inject; none: all
	logf         func(format string, args ...any)
	active       sync.WaitGroup
	diskLoss     sync.Mutex // held until everything on a lost disk is rebuilt
}

// faultDeck returns every fault once, in random order, before it repeats any.
type faultDeck struct {
	faults    []fault
	rnd       *rand.Rand
	remaining []int
}

func (d *faultDeck) next() *fault {
	if len(d.remaining) == 0 {
		d.remaining = d.rnd.Perm(len(d.faults))
	}
	i := d.remaining[0]
	d.remaining = d.remaining[1:]
	return &d.faults[i]
}

// plan is a fault with all its random choices.
type plan struct {
	*fault
	duration time.Duration
	pause    time.Duration // before the next fault
	overlap  bool          // the next fault starts before the end of this one
	seed     uint64        // for inject
}

func (d *faultDeck) plan() plan {
	kind := d.next()
	return plan{fault: kind, duration: randomDuration(d.rnd, kind.durationMin, kind.durationMax), pause: randomDuration(d.rnd, 500*time.Millisecond, 2*time.Second),
		overlap: kind.background || d.rnd.IntN(3) == 0, seed: d.rnd.Uint64()}
}

func randomDuration(rnd *rand.Rand, lo, hi time.Duration) time.Duration {
	return lo + time.Duration(rnd.Int64N(int64(hi-lo)+1))
}

// run injects one fault after the other until the time is over, with operator actions in
// parallel. It returns when everything is healed.
func (nem *nemesis) run(seed uint64) {
	nem.active.Go(func() {
		nem.injectInTurn(&faultDeck{faults: nem.available(operatorActions), rnd: rand.New(rand.NewPCG(seed, 2))})
	})
	nem.active.Go(func() {
		nem.injectInTurn(&faultDeck{faults: nem.available(mergeActions), rnd: rand.New(rand.NewPCG(seed, 7))})
	})
	nem.injectInTurn(&faultDeck{faults: nem.available(slices.Concat(processFaults, networkFaults)), rnd: rand.New(rand.NewPCG(seed, 1))})
	nem.active.Wait()
}

// available returns the faults that are possible in this environment.
func (nem *nemesis) available(all []fault) (can []fault) {
	var cannot []string
	for _, kind := range all {
		switch {
		case len(nem.kinds) > 0 && !slices.Contains(nem.kinds, kind.kind):
		case kind.needsNamespaces && !nem.namespaced:
			cannot = append(cannot, kind.kind)
		default:
			can = append(can, kind)
		}
	}
	if len(cannot) > 0 {
		nem.logf("left out, because there are no namespaces and mounts: %s", words.List(cannot))
	}
	return can
}

func (nem *nemesis) injectInTurn(d *faultDeck) {
	if len(d.faults) == 0 {
		<-nem.ctx.Done()
	}
	slots := make(chan struct{}, activeFaultsMax) // one for each active fault
	var activeKinds sync.Map                      // No kind is active twice, so that its effect on availability is known.
	for nem.ctx.Err() == nil && !nem.failures.failed() {
		p := d.plan()
		if _, active := activeKinds.LoadOrStore(p.kind, true); active {
			nem.sleep(p.pause)
			continue
		}
		slots <- struct{}{}
		heal := nem.inject(p)
		end := func() {
			heal()
			activeKinds.Delete(p.kind)
			<-slots
		}
		if p.overlap {
			nem.active.Go(func() {
				nem.sleep(p.duration)
				end()
			})
			nem.sleep(p.duration / 3)
		} else {
			nem.sleep(p.duration)
			end()
		}
		nem.sleep(p.pause)
	}
}

// sleep waits for d, or until the time is over.
func (nem *nemesis) sleep(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-nem.ctx.Done():
	}
}

// inject injects a fault and returns the function that heals it.
func (nem *nemesis) inject(p plan) (heal func()) {
	began := time.Now()
	what, undo, err := p.inject(nem, rand.New(rand.NewPCG(p.seed, 3)))
	switch {
	case errors.Is(err, errBusy):
		return func() {}
	case err != nil:
		nem.failures.fail("%s: %v", p.kind, err)
		return func() {}
	}
	nem.logf("%-10s %s", p.kind, what)
	return func() {
		if undo != nil {
			if err := undo(); err != nil {
				nem.failures.fail("%s cannot be healed: %v", p.kind, err)
			}
		}
		nem.availability.recordFault(p.kind, began, time.Now())
	}
}

// reserve reserves count random nodes for a fault, so that no other fault affects them. It
// returns errBusy if there are too few. Healing releases them.
func (nem *nemesis) reserve(rnd *rand.Rand, count int) ([]*node, error) {
	var reserved []*node
	for _, i := range rnd.Perm(len(nem.Nodes)) {
		n := nem.Nodes[i]
		if len(reserved) < count && n.tryReserve() {
			reserved = append(reserved, n)
		}
	}
	if len(reserved) < count {
		release(reserved)
		return nil, errBusy
	}
	slices.SortFunc(reserved, func(a, b *node) int { return a.number - b.number })
	return reserved, nil
}

// reserveAll reserves every node that no other fault has reserved.
func (nem *nemesis) reserveAll() []*node {
	return slices.DeleteFunc(slices.Clone(nem.Nodes), func(n *node) bool { return !n.tryReserve() })
}

func (n *node) tryReserve() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.reserved {
		return false
	}
	n.reserved = true
	return true
}

func release(nodes []*node) {
	for _, n := range nodes {
		n.mu.Lock()
		n.reserved = false
		n.mu.Unlock()
	}
}
