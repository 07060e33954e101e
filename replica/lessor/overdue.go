package lessor

import (
	"container/list"
	"time"
)

// overdueQueue has the leases whose deadlines have passed, and decides which expires next.
//
// In order of deadline, the lock of a dead holder would wait for all cache entries that were due before it. So leases
// that are alike form a class, and the classes take turns. A class gives its newest and its oldest lease alternately.
// Only a lease that is due amid many of its own class waits for them.
type overdueQueue struct {
	classes map[classID]*overdueClass
	turns   list.List // of *overdueClass
}

type classID struct {
	ttlSeconds int64
	keptAlive  bool
}

type overdueClass struct {
	leases     list.List // in order of deadline
	turn       *list.Element
	gaveNewest bool
}

// class does not change while the lease is overdue.
func (l *lease) class() classID { return classID{int64(l.ttl / time.Second), l.keptAlive} }

func (q *overdueQueue) empty() bool { return q.turns.Len() == 0 }

func (q *overdueQueue) add(l *lease) {
	c := q.classes[l.class()]
	if c == nil {
		if q.classes == nil {
			q.classes = map[classID]*overdueClass{}
		}
		c = &overdueClass{}
		c.turn, q.classes[l.class()] = q.turns.PushBack(c), c
	}
	l.overdue = c.leases.PushBack(l)
}

func (q *overdueQueue) remove(l *lease) {
	if l.overdue == nil {
		return
	}
	c := q.classes[l.class()]
	c.leases.Remove(l.overdue)
	if l.overdue = nil; c.leases.Len() == 0 {
		q.turns.Remove(c.turn)
		delete(q.classes, l.class())
	}
}

// pick returns the lease that expires next. The caller removes it.
func (q *overdueQueue) pick() *lease {
	c := q.turns.Front().Value.(*overdueClass)
	q.turns.MoveToBack(c.turn)
	if c.gaveNewest = !c.gaveNewest; c.gaveNewest {
		return c.leases.Back().Value.(*lease)
	}
	return c.leases.Front().Value.(*lease)
}
