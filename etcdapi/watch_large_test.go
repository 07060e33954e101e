package etcdapi

import (
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
)

func TestNothingIsSentBetweenFragments(t *testing.T) {
	x := newStreamTest(t)
	large, other := x.watch(&pb.WatchCreateRequest{StartRevision: 1, Fragment: true}), x.watch(&pb.WatchCreateRequest{StartRevision: 1})
	large.planned = [][]client.Revision{{4, 5}, {9, 5, 6}}
	large.deliver(4, 4, 5)
	other.deliver(9, 7)
	x.expect("0[4 5]@5+ 0[5]@5+ 0[5]@5 0[6]@6 1[7]@7")
}

func TestFragmentsAreJoinedWhileTheStreamGoesOn(t *testing.T) {
	x := newStreamTest(t)
	large, other := x.watch(&pb.WatchCreateRequest{StartRevision: 1}), x.watch(&pb.WatchCreateRequest{StartRevision: 1})
	x.joinSlot <- struct{}{} // another stream has it
	large.planned = [][]client.Revision{{4, 5, 5, 5, 5, 5, 5}, {9, 5, 5, 6}}
	large.deliver(4, 4, 5)
	x.expect("0[4]@4")
	other.deliver(9, 7)
	<-x.deliveries.Ready()
	x.expect("1[7]@7")
	<-x.joinSlot
	<-x.deliveries.Ready()
	if x.expect("0[5 5 5 5 5 5 5 5 5]@5 0[6]@6"); len(x.joinSlot) > 0 {
		t.Error("the slot is not released")
	}
}

func TestRevisionBeyondOneResponseCancelsOnlyItsWatch(t *testing.T) {
	x := newStreamTest(t)
	large, other := x.watch(&pb.WatchCreateRequest{StartRevision: 1}), x.watch(&pb.WatchCreateRequest{StartRevision: 1})
	large.planned = slices.Repeat([][]client.Revision{{4, 5, 5}}, 20)
	large.deliver(4, 5)
	<-x.deliveries.Ready()
	x.expect("")
	<-x.deliveries.Ready()
	other.deliver(9, 7)
	if x.expect("0 compacted at 6 1[7]@7"); len(x.joinSlot) > 0 {
		t.Error("the slot is not released")
	}
}

func TestRevisionBeyondTheBudgetIsJoinedInTheSlot(t *testing.T) {
	x := newStreamTest(t)
	large := x.watch(&pb.WatchCreateRequest{StartRevision: 1})
	large.planned = append(slices.Repeat([][]client.Revision{{4, 5, 5}}, 14), []client.Revision{9, 5})
	large.deliver(4, 5)
	<-x.deliveries.Ready()
	x.expect("")
	<-x.deliveries.Ready()
	x.expect("0[5" + strings.Repeat(" 5", 29) + "]@5")
	if next := x.connection.NewReservation(); next.ReserveAnswer(12*watchResponseBytes) != nil {
		t.Error("the slot is not released")
	}
}
