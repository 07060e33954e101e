package sim

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// This file has the steps of scripts that split, merge and delete. Keys are full keys.

// Split returns when a shard starts at a key.
func (s *Script) Split(key []byte) {
	n := s.run.nemesis
	running := n.activeSplits
	n.activeSplits++
	(&splitter{nemesis: n, key: key}).schedule()
	s.Until(fmt.Sprintf("a shard starts at %q", key), func() bool { return n.activeSplits <= running })
}

// Merge returns when the first replica has applied the commit that removes the border at a key, kept or not. It moves right's
// replicas to left's nodes if it must, and tries again after a refusal or an abort.
func (s *Script) Merge(key []byte) {
	c := s.run.cluster
	gone := func() bool { return !bytes.Equal(c.descriptorOf(key).Span.Start, key) }
	for !gone() {
		over := false
		if left, right := c.neighboursAt(key); !s.run.nemesis.moveTogether(left, right, func() { over = true }) {
			s.RequestMerge(key, func(error) { s.After(mergeRetryInterval, func() { over = true }) })
			s.After(mergeTimeout, func() { over = true }) // the node that was asked may crash
		}
		s.Until(fmt.Sprintf("the border at %q is gone", key), func() bool { return over || gone() })
	}
}

// mergeRetryInterval is the time between two attempts of a script to merge.
const mergeRetryInterval = 50 * time.Millisecond

// RequestMerge asks once for the merge at a border, kept or not. done gets the answer, unless the node that was asked crashes. That
// node is left's leader if there is one.
func (s *Scenario) RequestMerge(key []byte, done func(error)) {
	c := s.run.cluster
	left, right := c.neighboursAt(key)
	contact, _ := c.leaderOf(left.ID)
	if contact == nil {
		contact = s.otherNode()
	}
	cmd := shard.NewMerge(left, right)
	cmd.EvenIfKept = true
	s.run.nemesis.requestMerge(contact, cmd, done)
}

// UntilApplied returns after the next step of the loop in which a node applies a command of a kind without a refusal. If node is nil,
// any node will do. It returns that node.
func (s *Script) UntilApplied(kind shard.Kind, node *Node) (by *Node) {
	ck := s.run.checker
	before := ck.onApply
	ck.onApply = append(slices.Clip(before), func(n *Node, _ shard.ID, c *shard.Command) {
		if by == nil && c.Kind == kind && (node == nil || n == node) {
			by = n
		}
	})
	s.Until("a "+kind.Name()+" is applied", func() bool { return by != nil })
	ck.onApply = slices.Delete(slices.Clone(ck.onApply), len(before), len(before)+1)
	return by
}

// Fill returns when one batch has put all keys of the workload in a span.
func (s *Script) Fill(span shard.Span) {
	wc := s.run.workload.clients[0]
	for {
		o := wc.runMultiOp(wc.fill(span, 0), patientTimeout, 0, func() {})
		if s.Until("the keys are put", func() bool { return o.Outcome != pending }); o.Outcome == done {
			return
		}
		s.Sleep(100 * time.Millisecond)
	}
}

// patientTimeout is the timeout of a script's operations. It is below returnTimeout.
const patientTimeout = 20 * time.Second

// DeleteAll lets the first client send a large delete of a span. The result has an Outcome other than pending once it has returned.
func (s *Scenario) DeleteAll(span shard.Span) *MultiOp {
	w := s.run.workload
	return w.clients[0].runMultiOp(w.largeDelete(span), patientTimeout, 0, func() {})
}

// UntilSwept returns when all large deletes that are decided have ended on all nodes that serve.
func (s *Script) UntilSwept() {
	for s.run.cluster.whySweepsRemain() != "" {
		s.Sleep(10 * time.Millisecond)
	}
}
