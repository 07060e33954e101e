package process

import (
	"cmp"
	"context"
	"log/slog"
	"runtime/debug"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/env/memory"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/storage"
)

const (
	minMemory = 16 << 20
	// programBytes is what the process takes besides the store and Go's heap: its code, the stacks of threads, and what
	// the heap overshoots by small objects.
	programBytes = 64 << 20
	// heapBytesMin is the least that Go needs beside the store for requests and messages under load.
	heapBytesMin = 96 << 20
)

// memoryPlan fits a node into twice --memory, and into its container. Go's limit is what keeps the process within
// these, because the collector otherwise lets the heap grow to a multiple of what is in use.
type memoryPlan struct {
	limit int64 // of the container, in bytes; 0: none
	store int64 // --memory
	// offHeap: Pebble takes memtables and its cache from malloc, so they do not count towards Go's limit.
	offHeap bool
}

// defaultStoreBytes returns the default of --memory under a limit. It does not grow with a large limit, which may be that of
// a group with other processes.
func defaultStoreBytes(limit int64) int64 {
	if limit == 0 {
		return storage.DefaultMemoryBytes
	}
	const mib = 1 << 20
	return min(max((limit-2*programBytes)/4/mib*mib, minMemory), storage.DefaultMemoryBytes)
}

// outsideGo returns the bytes that Go's limit does not cover.
func (p memoryPlan) outsideGo() int64 {
	b := memory.Divide(p.store)
	if p.offHeap {
		return programBytes + b.Pebble + b.Pebble/4 // malloc keeps gaps
	}
	return programBytes + b.Memtable // the heap overshoots by a new memtable
}

// cachesInGo returns the bytes of caches and memtables that Go's limit covers.
func (p memoryPlan) cachesInGo() int64 {
	b := memory.Divide(p.store)
	if p.offHeap {
		return b.Caches() - b.Pebble
	}
	return b.Caches()
}

// goBytesMin returns the least limit under which Go's collector does not run all the time.
func (p memoryPlan) goBytesMin() int64 { return p.cachesInGo() + max(p.store/2, heapBytesMin) }

// needs returns the least limit of a container into which the node fits.
func (p memoryPlan) needs() int64 { return p.outsideGo() + p.goBytesMin() }

// goLimit returns Go's memory limit, which keeps the process within twice --memory. If more is in use than that allows, a limit
// would free nothing, and the collector would take half of the CPU. So the limit rises to calm, as far as the container has room.
func (p memoryPlan) goLimit(calm int64) int64 {
	wanted := max(2*p.store-p.outsideGo(), calm)
	if p.limit > 0 {
		wanted = min(wanted, p.limit-p.outsideGo())
	}
	return max(wanted, p.goBytesMin())
}

// callBytesMax returns server.Config.CallBytesMax. A response that the container cannot hold is better refused.
func (p memoryPlan) callBytesMax() int64 {
	if p.limit == 0 {
		return 0
	}
	return (p.goLimit(p.limit) - p.cachesInGo()) / 2
}

// planMemory chooses --memory unless it is given. It sets Go's limit and GOGC unless the environment does.
func planMemory(ctx context.Context, cc *cli.Context, c *server.Config, given bool,
	afterCollections func(context.Context, func(heapUse))) {
	p := memoryPlan{limit: cc.MemoryLimit(), store: c.MemoryBytes, offHeap: builtWithCgo()}
	if !given {
		p.store = defaultStoreBytes(p.limit)
	}
	c.MemoryBytes, c.CallBytesMax = p.store, p.callBytesMax()
	current := p.goLimit(0)
	cc.RelaxGC(current)
	setsLimit, collected := cc.Variable("GOMEMLIMIT") == "", make(chan heapUse, 1)
	afterCollections(ctx, func(use heapUse) {
		if limit := p.goLimit(use.calmLimit()); setsLimit && limit != current { // to set it stops the world
			current = limit
			cc.SetGoLimit(limit)
		}
		select {
		case collected <- use:
		default:
		}
	})
	if ready := c.Ready; cc.Variable("GOGC") == "" {
		c.Ready = func(id storage.Identity) { // no sooner: the conversion of a store sets a GOGC of its own
			go adjustHeadroom(ctx, collected)
			if ready != nil {
				ready(id)
			}
		}
	}
	explicit, _ := input.ParseSize(cc.Variable("GOMEMLIMIT")) // 0 if it is not set, or "off"
	p.log(c.Logger, explicit)
}

// log says how a container's memory is divided, and warns if the node may not fit. explicit is GOMEMLIMIT, or 0.
func (p memoryPlan) log(log *slog.Logger, explicit int64) {
	text := func(bytes int64) string { return words.Size(uint64(max(bytes, 0))) }
	switch {
	case p.limit == 0:
	case p.needs() > p.limit:
		advice := "raise the limit"
		if smaller := (memoryPlan{p.limit, defaultStoreBytes(p.limit), p.offHeap}); smaller.needs() <= p.limit {
			advice += ", or lower --memory to " + input.FormatSize(smaller.store)
		}
		log.Warn("the node needs more memory than its container has, and may be killed under load; "+advice,
			"limit", text(p.limit), "needs", text(p.needs()), "memory", text(p.store))
	case explicit > p.limit-p.outsideGo():
		log.Warn("GOMEMLIMIT allows more memory than the container has left for Go, so the node may be killed under load; lower it, or unset it",
			"limit", text(p.limit), "left", text(p.limit-p.outsideGo()), "GOMEMLIMIT", text(explicit))
	default:
		log.Info("memory follows the container's limit", "limit", text(p.limit), "memory", text(p.store), "go", text(cmp.Or(explicit, p.goLimit(0))))
	}
}

// builtWithCgo reports whether Pebble uses malloc.
func builtWithCgo() bool {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "CGO_ENABLED" {
				return s.Value == "1"
			}
		}
	}
	return true // the more cautious plan
}
