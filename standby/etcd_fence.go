package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync/atomic"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
)

// etcd is fenced by the alarm CORRUPT, for a member that does not exist. Unlike NOSPACE it also stops deletes and the
// expiry of leases. But etcd still renews leases and changes users, and `etcdctl alarm disarm` lifts any alarm. So the
// operator stops etcd, and it is watched until then.

// attemptBits of the alarm's member ID are the attempt. The others are a hash of the standby's ID.
const attemptBits = 36

func alarmID(f *pb.Fence) uint64 {
	return uint64(crc32.ChecksumIEEE([]byte(f.Standby)))<<attemptBits | f.Attempt
}

func isOwnAlarm(id uint64, f *pb.Fence) bool { return id>>attemptBits == alarmID(f)>>attemptBits }

// alarm returns the member IDs of the alarms CORRUPT that a request has found or changed.
func (e *etcd) alarm(ctx context.Context, action etcdpb.AlarmRequest_AlarmAction, id uint64) (ids []uint64, err error) {
	q := &etcdpb.AlarmRequest{Action: action, MemberID: id, Alarm: etcdpb.AlarmType_CORRUPT}
	r, err := etcdimport.Call(ctx, e.Reader, etcdpb.NewMaintenanceClient(e.Conn()).Alarm, q)
	for _, a := range r.GetAlarms() {
		ids = append(ids, a.MemberID)
	}
	return ids, err
}

// ownAlarms fails if etcd has an alarm that is not the standby's.
func (e *etcd) ownAlarms(ctx context.Context, f *pb.Fence) ([]uint64, error) {
	ids, err := e.alarm(ctx, etcdpb.AlarmRequest_GET, 0)
	for _, id := range ids {
		if !isOwnAlarm(id, f) {
			return nil, &shard.InvalidError{Field: "etcd",
				Reason: fmt.Sprintf("has a CORRUPT alarm for %x; if that is "+
					"a member, repair it; otherwise finish or cancel the promotion of the other standby", id)}
		}
	}
	return ids, err
}

// fence arms first and lists afterwards. So of two standbys at least one sees the other.
func (e *etcd) fence(ctx context.Context, f *pb.Fence) (last shard.Revision, err error) {
	if _, err := e.alarm(ctx, etcdpb.AlarmRequest_ACTIVATE, alarmID(f)); err != nil {
		return 0, err
	}
	if _, err := e.ownAlarms(ctx, f); err != nil {
		return 0, err
	}
	for _, m := range e.members { // each then has all leases and users
		h, err := e.readHeader(ctx, m.Reader)
		if err != nil {
			return 0, err
		}
		last = shard.Revision(h.Revision)
	}
	return last, nil
}

func (e *etcd) lift(ctx context.Context, f *pb.Fence) error {
	ids, err := e.alarm(ctx, etcdpb.AlarmRequest_GET, 0)
	for _, id := range ids {
		if err == nil && isOwnAlarm(id, f) && id <= alarmID(f) {
			_, err = e.alarm(ctx, etcdpb.AlarmRequest_DEACTIVATE, id)
		}
	}
	return err
}

func (e *etcd) silence(ctx context.Context, h handover) error {
	tasks, ctx := errgroup.WithContext(ctx)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for _, m := range e.members {
		if err := m.openStream(ctx); err != nil {
			return err
		}
	}
	if err := e.checkUnchanged(ctx, h); err != nil {
		return err
	}
	if err := h.drained(); err != nil {
		return err
	}
	h.say("Stop and disable all etcd members now. " + e.stopAdvice(h))
	guard := func(check func() error) { // any other error is expected of an etcd that stops
		tasks.Go(func() error {
			for ; ctx.Err() == nil; _ = retry.Sleep(ctx, questionInterval) {
				if err := check(); errors.Is(err, errFenceLifted) {
					return err
				}
			}
			return nil
		})
	}
	guard(func() error { return e.checkUnchanged(ctx, h) })
	guard(func() error { return e.watch(ctx, h.position, func(events) error { return errFenceLifted }) })
	var confirmed atomic.Bool
	if h.awaitConfirmation != nil {
		tasks.Go(func() error {
			for ctx.Err() == nil {
				confirmed.Store(h.awaitConfirmation(ctx))
				_ = retry.Sleep(ctx, confirmationAgeMax)
				confirmed.Store(false)
			}
			return nil
		})
	}
	err := e.awaitStopped(ctx, h, &confirmed)
	stop()
	return cmp.Or(tasks.Wait(), err)
}

func (e *etcd) checkUnchanged(ctx context.Context, h handover) error {
	if ids, err := e.ownAlarms(ctx, h.fence); err != nil || !slices.Contains(ids, alarmID(h.fence)) {
		return cmp.Or(err, errFenceLifted)
	}
	if newest, err := e.revision(ctx); err != nil || newest != h.position {
		return cmp.Or(err, errFenceLifted)
	}
	if e.UsersChanged(ctx) { // reading them takes a snapshot, and etcd may be stopped meanwhile
		return errFenceLifted
	}
	if policy, err := e.Users(ctx, accessAgeMax); err != nil || !samePolicy(policy, h.policy) {
		return cmp.Or(err, errFenceLifted)
	}
	return nil
}
