package feed

import "time"

const (
	// readsMax reads may run at once, for previous values and for each of the two queues of history.
	readsMax = 32
	// slowEventWait is the mean wait for an event from which the disk counts as slow.
	slowEventWait = 100 * time.Microsecond
	// A step reads up to stepEventsMax events, which share the cost of a view, and is expected to wait stepWaitMax.
	stepEventsMax = 16
	stepWaitMax   = 500 * time.Microsecond
	// latencyEvents is the number of events over which the mean is taken.
	latencyEvents = 32
)

// diskLatency is how long the read of an event has waited for the disk, lately. While all is cached, few large steps
// cost the least CPU. On a slow disk only many small ones overlap their waits.
type diskLatency struct{ mean time.Duration }

func (d *diskLatency) note(wait time.Duration, events int) {
	d.mean = (d.mean*latencyEvents + wait) / time.Duration(latencyEvents+events)
}

func (d *diskLatency) isSlow() bool { return d.mean >= slowEventWait }

func (d *diskLatency) eventsPerStep() int { return min(int(stepWaitMax/(d.mean+1))+1, stepEventsMax) }

// historyReads returns how many reads of one queue of history may run at once.
func (d *diskLatency) historyReads() int {
	return min(largeReadsMax*int(1+d.mean/slowEventWait), readsMax)
}
