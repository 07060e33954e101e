package lessor

import (
	"container/heap"
	"time"
)

// alarm is a time at which a lease needs attention.
type alarm struct {
	at    time.Duration
	lease *lease
	place int // in its heap, from 1; 0 if it is in none
}

// alarmHeap implements heap.Interface. The earliest alarm is first.
type alarmHeap []*alarm

// set adds an alarm, or puts it in its place after a change of its time.
func (h *alarmHeap) set(a *alarm) {
	if a.place == 0 {
		heap.Push(h, a)
		return
	}
	heap.Fix(h, a.place-1)
}

func (h *alarmHeap) clear(a *alarm) {
	if a.place != 0 {
		heap.Remove(h, a.place-1)
	}
}

// next returns the time of the earliest alarm.
func (h alarmHeap) next() time.Duration {
	if len(h) == 0 {
		return never
	}
	return h[0].at
}

func (h alarmHeap) Len() int           { return len(h) }
func (h alarmHeap) Less(i, k int) bool { return h[i].at < h[k].at }

func (h alarmHeap) Swap(i, k int) {
	h[i], h[k] = h[k], h[i]
	h[i].place, h[k].place = i+1, k+1
}

func (h *alarmHeap) Push(x any) {
	a := x.(*alarm)
	*h = append(*h, a)
	a.place = len(*h)
}

func (h *alarmHeap) Pop() any {
	last := len(*h) - 1
	a := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	a.place = 0
	return a
}
