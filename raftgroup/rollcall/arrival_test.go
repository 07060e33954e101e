package rollcall

import (
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func vouchedBy(node shard.NodeID) Arrival {
	return Vouched(shard.Voucher{Node: node, Epoch: firstEpoch})
}

func TestVouchersConfirmOnlyAQuorum(t *testing.T) {
	h := newHarness()
	for name, want := range map[string]struct {
		promises  []Promise
		arrival   Arrival
		confirmed bool
	}{
		"a voter of three":    {group(2, 3), vouchedBy(2), true},
		"both other voters":   {group(2, 3), vouchedBy(2).Join(vouchedBy(3)).Join(vouchedBy(2)), true},
		"nothing":             {group(2, 3), Arrival{}, false},
		"no epoch":            {group(2, 3), Vouched(shard.Voucher{Node: 2}), false},
		"another epoch":       {group(2, 3), Vouched(shard.Voucher{Node: 2, Epoch: firstEpoch + 1}), false},
		"no voter":            {group(2, 3), vouchedBy(4), false},
		"one is no voter":     {group(2, 3), vouchedBy(2).Join(vouchedBy(4)), false},
		"one is unknown":      {group(2, 3), vouchedBy(2).Join(Arrival{}), false},
		"one awaits its call": {group(2, 3), vouchedBy(2).Join(h.Arrive()), false},
		"too many":            {group(2, 3), vouchedBy(2).Join(vouchedBy(3)).Join(vouchedBy(4)), false},
		// Each vouches for other requests, so they do not add up.
		"two voters of five": {group(2, 3, 4, 5), vouchedBy(2).Join(vouchedBy(3)), false},
	} {
		if got := h.HasConfirmed(want.promises, want.arrival); got != want.confirmed {
			t.Errorf("%s: confirmed is %v", name, got)
		}
	}
}

func TestOnlyALaterCallConfirmsAnArrival(t *testing.T) {
	h, promises := newHarness(), group(2, 3)
	answer := func(call sent) {
		call.Kind, call.Epoch = KindAnswer, firstEpoch
		h.Receive(call.node, call.Message)
	}
	early := h.Arrive()
	h.claim(promises, 0)
	late := h.Arrive()
	if h.HasConfirmed(promises, early) {
		t.Error("an unanswered call confirms an arrival")
	}
	answer(h.take(t, 2)[0])
	if !h.HasConfirmed(promises, early) {
		t.Error("a later call does not confirm an arrival")
	}
	for _, a := range []Arrival{late, early.Join(late), late.Join(early)} {
		if h.HasConfirmed(promises, a) {
			t.Errorf("an earlier call confirms %+v", a)
		}
	}
	h.claim(promises, 0)
	if answer(h.take(t, 2)[0]); !h.HasConfirmed(promises, late.Join(vouchedBy(3))) {
		t.Error("a call and a voucher do not confirm their arrivals together")
	}
}

func TestQuorumOfADescriptor(t *testing.T) {
	d := &shard.Descriptor{Replicas: []shard.Replica{{Node: 1, Role: shard.Voter}, {Node: 2, Role: shard.Voter},
		{Node: 3, Role: shard.Outgoing}, {Node: 4, Role: shard.Incoming}, {Node: 5, Role: shard.Learner}}}
	for _, want := range []struct {
		nodes  []shard.NodeID
		quorum bool
	}{
		{[]shard.NodeID{1, 2}, true}, {[]shard.NodeID{1, 3, 4}, true},
		{[]shard.NodeID{1, 3}, false}, {[]shard.NodeID{1, 4}, false}, {[]shard.NodeID{1, 5}, false},
	} {
		if got := IsQuorum(d, func(n shard.NodeID) bool { return slices.Contains(want.nodes, n) }); got != want.quorum {
			t.Errorf("nodes %v are a quorum: %v", want.nodes, got)
		}
	}
}
