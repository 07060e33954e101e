package overload

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"
)

// testRequest is abandoned from giveUpAt on, unless that is 0.
type testRequest struct {
	now               *time.Duration
	name              string
	arrived, giveUpAt time.Duration
}

func (r *testRequest) Abandoned() (time.Duration, bool) {
	return r.giveUpAt, r.giveUpAt != 0 && *r.now >= r.giveUpAt
}

type testQueue struct {
	Queue[*testRequest]
	now time.Duration
}

func (q *testQueue) push(name string, c *Caller, cost int, timeout time.Duration) {
	r := &testRequest{now: &q.now, name: name, arrived: q.now}
	if timeout > 0 {
		r.giveUpAt = q.now + timeout
	}
	q.Push(r, c, cost, q.now)
}

func (q *testQueue) next() *testRequest {
	for {
		if r, abandoned := q.Pop(q.now); !abandoned {
			return r
		}
	}
}

func TestQueueOrder(t *testing.T) {
	var q testQueue
	var a, b Caller
	for _, name := range []string{"a1", "a2", "a3"} {
		q.push(name, &a, 100, 0)
	}
	q.push("b1", &b, 100, 0)
	q.push("b2", &b, 100, 0)
	q.push("small", &a, 1, 0)
	q.now = time.Hour // waiting alone changes nothing
	var got []string
	for q.Len() > 0 {
		got = append(got, q.next().name)
	}
	if want := []string{"small", "a1", "b1", "a2", "b2", "a3"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestSmallRequestsNeitherWaitForLargeOnesNorStarveThem(t *testing.T) {
	var q testQueue
	for range 1000 {
		q.push("large", new(Caller), 100, 0)
	}
	q.next()
	q.push("small", new(Caller), 1, 0)
	if r := q.next(); r.name != "small" {
		t.Error("a small request waits behind 999 connections")
	}

	q = testQueue{}
	q.push("large", new(Caller), 100, 0)
	for served := 0; ; served++ {
		q.push("small", new(Caller), 1, 0)
		if q.next().name == "large" {
			break
		}
		if served > 200 {
			t.Fatal("new callers starve a large request")
		}
	}
}

// Three requests arrive for each that is served. Most callers give up after 2 s, and the others never do.
func TestQueueServesRequestsThatCanStillComplete(t *testing.T) {
	for _, connections := range []int{1, 1000} {
		var q testQueue
		callers := make([]Caller, connections)
		served, inTime, patient := 0, 0, 0
		for i := 0; q.now < 30*time.Second; i++ {
			q.now += 10 * time.Millisecond
			for k := range 3 {
				q.push("", &callers[(3*i+k)%connections], 100, 2*time.Second)
			}
			if i%100 == 0 && q.now < 20*time.Second {
				q.push("patient", &callers[i%connections], 100, 0)
			}
			switch r := q.next(); {
			case r.name == "patient" && q.now-r.arrived < 7*time.Second: // 300 flows take 3 s for one request each
				patient++
			case r.giveUpAt-q.now > SlowRequest:
				inTime++
			}
			served++
		}
		if inTime < served*9/10 || patient != 20 || q.Len() > 1000 {
			t.Errorf("%d connections: %d of %d in time, %d of 20 patient ones, and %d left",
				connections, inTime, served, patient, q.Len())
		}
	}
}

func TestOverloadIsReportedWhileItLasts(t *testing.T) {
	var now time.Duration
	m := Monitor{Now: func() time.Duration { return now }}
	for _, step := range []struct{ second, waited, want time.Duration }{
		{1, LongWait, 0}, {2, LongWait, 0}, {3, LongWait, 0}, // a busy node
		{4, time.Second, 0}, {5, time.Second, 0}, {7, 0, 0}, // a burst
		{20, time.Second, 0}, {22, time.Second, 2}, {24, 0, 4}, {25, 0, 0},
	} {
		now = step.second * time.Second
		m.NoteWait(step.waited, true)
		if got := m.Overloaded(); got != step.want*time.Second {
			t.Errorf("at %v: %v", now, got)
		}
	}
}

// The queue has a backlog of patient requests, and serves 20 of them every 200 ms.
func TestImpatientCallersDoNotDelayOthers(t *testing.T) {
	for _, c := range []struct{ impatient, bystanders int }{{1, 50}, {15, 3}} {
		var q testQueue
		var importer, impatient, bystander Caller
		for range 1000 {
			q.push("", &importer, 100, 0)
		}
		served := 0
		for batch := range 10 {
			if batch == 0 || c.impatient > 1 {
				for range c.impatient {
					q.push("", &impatient, 100, 60*time.Millisecond)
				}
			}
			if batch == 3 {
				for range c.bystanders {
					q.push("bystander", &bystander, 100, 0)
				}
			}
			q.now += 200 * time.Millisecond
			for range 20 {
				if r := q.next(); r.name == "bystander" {
					served++
				}
			}
		}
		if served != c.bystanders {
			t.Errorf("%+v: %d were served", c, served)
		}
	}
}

func TestLargerRequestPassesAFloodOfNewCallers(t *testing.T) {
	for cost, waitMax := range map[int]time.Duration{3: 1100 * time.Millisecond, RangeKeys: 4500 * time.Millisecond} {
		var q testQueue
		for served := ""; served == ""; served = q.next().name {
			q.now += 10 * time.Millisecond
			for range 10 {
				q.push("", new(Caller), 1, 2*time.Second)
			}
			if q.now == 5*time.Second {
				q.push("bystander", new(Caller), cost, 0)
			}
			if q.now > 5*time.Second+waitMax+2500*time.Millisecond { // it may be set aside for so long
				t.Fatalf("a request of cost %d starves", cost)
			}
		}
	}
}

// 400 connections always have five puts waiting.
func TestLargeRequestDoesNotWaitForEachOtherFlow(t *testing.T) {
	const largeCost = 512
	for _, large := range []int{1, 1000} { // one request, or a flood on one connection
		var q testQueue
		var writer Caller
		callers := map[string]*Caller{}
		for i := range 2000 {
			name := fmt.Sprint(i % 400)
			callers[name] = cmp.Or(callers[name], new(Caller))
			q.push(name, callers[name], 1, 0)
		}
		for range large {
			q.push("large", &writer, largeCost, 0)
		}
		var servedAt []int
		var running []string
		for i := range 20_000 {
			if r := q.next(); r.name == "large" {
				servedAt = append(servedAt, i)
			} else {
				running = append(running, r.name)
			}
			if len(running) > 100 {
				name := shift(&running)
				q.push(name, callers[name], 1, 0)
			}
		}
		share := float64(len(servedAt)*largeCost) / (20_000 * queuedCostMin)
		if large > 1 && share < 1.0/3/promotionFactor {
			t.Errorf("a series of large requests has had %.2f of the work", share)
		}
		if len(servedAt) == 0 || servedAt[0] > 4000 || share > 1.0/promotionFactor {
			t.Errorf("%d large requests were served after %v small ones", large, servedAt)
		}
	}
}

func TestSmallRequestsOfAFlowRunInARow(t *testing.T) {
	var q testQueue
	var a, b, light Caller
	for range 12 {
		q.push("a", &a, 1, 0)
		q.push("b", &b, 1, 0)
	}
	q.push("-", &light, 1, 0)
	got := ""
	for q.Len() > 0 {
		got += q.next().name
	}
	if want := "-aaaaaaaabbbbbbbbaaaabbbb"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
