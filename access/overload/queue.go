package overload

import (
	"cmp"
	"container/heap"
	"container/list"
	"time"
)

// Request is what a Queue holds.
type Request interface {
	// Abandoned reports whether the caller has left, and when it gave up. The time is 0 if it left for another reason.
	Abandoned() (at time.Duration, ok bool)
}

// Queue orders waiting requests by weighted fair queueing. The zero value is empty. It is not safe for concurrent use,
// and its user bounds it.
//
// With equal shares alone, a request of 1 MB would wait until each of the other flows has had 1 MB of work. So a small
// fraction of the work goes to the flow that has gone longest without being served, whatever its request costs. A large
// request then waits for a fixed multiple of its cost, however many flows there are.
//
// The small requests that a flow has waiting run in a row, at the position of the last one. Their responses then share
// a write to the connection, and the client's next requests share a read. Serving one request of each flow in turn
// would double the system calls of a node that is already short of CPU.
//
// Dropping abandoned requests is not enough, because the oldest remaining request is always about to be abandoned too.
// So the queue learns from them how long callers wait, and sets aside the requests that are close to that limit. These
// run if nothing else waits, or once their callers have proved to be more patient. As long as nobody gives up, each
// flow is served in the order of arrival.
type Queue[R Request] struct {
	flows map[*flow]*queuedFlow[R]
	order flowHeap[R]
	// unserved has the flows by the time at which they arrived or were last served. workSincePromotion is the work that
	// they have all got since the first of them was last moved to the front of order.
	unserved           list.List
	workSincePromotion int
	// share is the work that a flow would have got if it had always had a request waiting (the virtual time).
	share  float64
	pushed uint64
	len    int

	// The last two different times of Pop. A user may take many requests at once, and then none for a while.
	poppedAt, poppedBefore time.Duration

	aside       []entry[R]
	servedAside bool // by the last Pop
	patience    patience
}

// queuedCostMin keeps a compare-and-swap from waiting several times as long as the puts of a thousand other callers.
const queuedCostMin = 8

// batchCostMax bounds the requests of a flow that run in a row.
const batchCostMax = 8 * queuedCostMin

const (
	// promotionFactor is the work that is served in the fair order, for each unit that is served out of it.
	promotionFactor = 7
	// promotionsInARow lets a flow pass more than one large request while each of the others is served once.
	promotionsInARow = 4
)

type entry[R Request] struct {
	request R
	cost    int
	arrived time.Duration
	number  uint64
}

type queuedFlow[R Request] struct {
	flow    *flow
	since   time.Duration
	entries []entry[R] // not empty
	share   float64    // the work that it has got, on the scale of Queue.share

	// The batch is the first entries, which run in a row. batchNumber is the number of the one with which it began.
	batchLen, batchCost int
	batchNumber         uint64

	index      int // in Queue.order
	unserved   *list.Element
	promotions int
	keepsPlace bool // in Queue.unserved, when its next request is served
}

// extendBatch adds the entries to the batch that fit into it. It begins a batch if there is none.
func (f *queuedFlow[R]) extendBatch() {
	if f.batchLen == 0 {
		f.batchLen, f.batchCost, f.batchNumber = 1, f.entries[0].cost, f.entries[0].number
	}
	for f.batchLen < len(f.entries) && f.batchCost+f.entries[f.batchLen].cost <= batchCostMax {
		f.batchCost += f.entries[f.batchLen].cost
		f.batchLen++
	}
}

// Len returns the number of requests, including abandoned ones.
func (q *Queue[R]) Len() int { return q.len }

// Push adds a request.
func (q *Queue[R]) Push(request R, caller *Caller, cost int, arrived time.Duration) {
	q.len++
	q.pushed++
	e, key := entry[R]{request, max(cost, queuedCostMin), arrived, q.pushed}, caller.flowOf(cost)
	if f := q.flows[key]; f != nil {
		f.entries = append(f.entries, e)
		if f.batchLen == len(f.entries)-1 {
			f.extendBatch()
			heap.Fix(&q.order, f.index)
		}
		return
	}
	if q.flows == nil {
		q.flows = map[*flow]*queuedFlow[R]{}
	}
	f := &queuedFlow[R]{flow: key, since: arrived, entries: []entry[R]{e}, share: q.share, index: len(q.order)}
	q.flows[key], f.unserved = f, q.unserved.PushBack(f)
	f.extendBatch()
	heap.Push(&q.order, f)
}

// Pop removes a request from a queue that is not empty. Unless it is abandoned, it is the next one to run.
func (q *Queue[R]) Pop(now time.Duration) (request R, abandoned bool) {
	if now != q.poppedAt {
		q.poppedBefore, q.poppedAt = q.poppedAt, now
	}
	q.promote()
	for len(q.order) > 0 && q.isLate(q.order[0]) {
		q.aside = append(q.aside, q.popFlow(0))
	}
	var e entry[R]
	if q.isAsideNext(now) {
		e = shift(&q.aside)
		abandoned = q.noteIfAbandoned(&e, now)
		q.servedAside = q.servedAside || !abandoned
	} else {
		e = q.order[0].entries[0]
		abandoned = q.noteIfAbandoned(&e, now)
		if abandoned {
			q.popFlow(0)
		} else {
			q.popFlow(e.cost)
			q.servedAside = false
		}
	}
	q.len--
	if q.len == 0 {
		*q = Queue[R]{patience: q.patience} // frees the memory of a backlog
	}
	return e.request, abandoned
}

// promote moves the flow that has gone longest without being served to the front, once the others have had their work.
func (q *Queue[R]) promote() {
	if len(q.order) < 2 {
		return
	}
	f, first := q.unserved.Front().Value.(*queuedFlow[R]), q.order[0]
	if f == first || q.workSincePromotion < promotionFactor*f.batchCost {
		return
	}
	q.workSincePromotion = -f.batchCost
	f.promotions++
	f.keepsPlace = f.promotions%promotionsInARow != 0
	f.share = first.share + float64(first.batchCost-f.batchCost-1)
	heap.Fix(&q.order, f.index)
}

// isLate reports whether the first request of a flow is to be set aside. A new flow gets one chance first, so that the
// short deadlines of others do not put a light caller behind a backlog.
func (q *Queue[R]) isLate(f *queuedFlow[R]) bool {
	return f.since < q.poppedBefore && q.patience.isRunningOut(f.entries[0].arrived, q.poppedAt)
}

// isAsideNext lets patient requests alternate with the others, so that neither group starves.
func (q *Queue[R]) isAsideNext(now time.Duration) bool {
	if len(q.aside) == 0 {
		return false
	}
	_, abandoned := q.aside[0].request.Abandoned()
	return abandoned || len(q.order) == 0 || (!q.servedAside && q.patience.isOutlasted(q.aside[0].arrived, now))
}

// popFlow removes the first entry of the first flow, and charges that flow for some work.
func (q *Queue[R]) popFlow(work int) entry[R] {
	f := q.order[0]
	q.workSincePromotion += work
	if len(f.entries) == 1 {
		// Even if it is dropped. Otherwise a series of new flows that give up would starve the larger requests.
		q.share += float64(f.entries[0].cost) / float64(len(q.order))
		heap.Pop(&q.order)
		q.unserved.Remove(f.unserved)
		delete(q.flows, f.flow)
		return f.entries[0]
	}
	if work > 0 && !f.keepsPlace {
		q.unserved.MoveToBack(f.unserved)
	}
	f.keepsPlace = false
	f.share += float64(work)
	q.share += float64(work) / float64(len(q.order))
	e := shift(&f.entries)
	f.batchLen, f.batchCost = f.batchLen-1, f.batchCost-e.cost
	if f.batchLen == 0 {
		f.extendBatch()
	}
	heap.Fix(&q.order, 0)
	return e
}

func (q *Queue[R]) noteIfAbandoned(e *entry[R], now time.Duration) bool {
	at, abandoned := e.request.Abandoned()
	if abandoned && at-e.arrived >= patienceMin {
		q.patience.add(at-e.arrived, now)
	} else if !abandoned {
		q.patience.weight = max(q.patience.weight-1, 0)
	}
	return abandoned
}

func shift[T any](items *[]T) T {
	first := (*items)[0]
	clear((*items)[:1])
	*items = (*items)[1:]
	return first
}

const (
	// patienceMin is the wait below which a caller is assumed to have canceled for a reason of its own.
	patienceMin = 50 * time.Millisecond
	// patienceMemory is how long an abandoned request affects the order.
	patienceMemory = 3 * time.Second
	// The order changes only after several requests were abandoned, and more than one for every abandonedWeight that
	// were served.
	abandonedWeight = 32
	weightMin       = 2 * abandonedWeight
	weightMax       = 1024 * abandonedWeight
)

// patience is how long callers have lately waited before they gave up.
type patience struct {
	last, longest           time.Duration
	lastUntil, longestUntil time.Duration // when they are forgotten
	weight                  int           // of the abandoned requests, less the served ones
}

func (p *patience) add(waited, now time.Duration) {
	if now >= p.lastUntil {
		p.weight = 0
	}
	p.weight = min(p.weight+abandonedWeight, weightMax)
	p.last, p.lastUntil = waited, now+patienceMemory
	if waited >= p.longest || now >= p.longestUntil {
		p.longest, p.longestUntil = waited, p.lastUntil
	}
}

func (p *patience) isRunningOut(arrived, now time.Duration) bool {
	return now < p.lastUntil && p.weight > weightMin && now-arrived > WaitMax(p.last)
}

func (p *patience) isOutlasted(arrived, now time.Duration) bool {
	return now >= p.lastUntil || now-arrived > p.longest+p.longest/4
}

// flowHeap implements heap.Interface. The first flow is the one that has had the least work after its next batch.
type flowHeap[R Request] []*queuedFlow[R]

func (h flowHeap[R]) Len() int    { return len(h) }
func (h *flowHeap[R]) Push(f any) { *h = append(*h, f.(*queuedFlow[R])) }

func (h flowHeap[R]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h flowHeap[R]) Less(i, j int) bool {
	a, b := h[i], h[j]
	byShare := cmp.Compare(a.share+float64(a.batchCost), b.share+float64(b.batchCost))
	return cmp.Or(byShare, cmp.Compare(a.batchNumber, b.batchNumber)) < 0
}

func (h *flowHeap[R]) Pop() any {
	last := len(*h) - 1
	f := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return f
}
