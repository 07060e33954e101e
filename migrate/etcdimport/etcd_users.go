package etcdimport

// etcd's Auth service does not return the hashes of passwords. So the users of a running etcd are read from a snapshot, which is as large
// as its database. The service only tells whether there are any, and whether they have changed.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"

	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/internal/spool"
	"github.com/kiloraft/kiloraft/network/retry"
)

// downloadsMax bounds the snapshots in a row that are outdated: users change meanwhile, or the member that sends them lags.
const downloadsMax = 3

// usersAgeMax is how often an import reads the users of an etcd before 3.5, which does not tell when they change.
const usersAgeMax = 10 * time.Minute

var errNotRoot = errors.New("only a user with the role root may read them from etcd")

func (s *running) auth(ctx context.Context, progress func(Progress)) (etcdsnapshot.Auth, error) {
	if has, err := s.hasUsers(ctx); err != nil || !has {
		return etcdsnapshot.Auth{}, err
	}
	for downloads := 0; ; downloads++ {
		state, err := call(ctx, s.timeout, pb.NewAuthClient(s.conn).AuthStatus, &pb.AuthStatusRequest{})
		switch {
		case refusedWith(err, codes.Unimplemented): // before etcd 3.5
			s.downloadedAt = time.Now()
			return s.downloadAuth(ctx, progress)
		case err != nil:
			return etcdsnapshot.Auth{}, err
		case s.downloaded.Revision >= max(state.AuthRevision, 1) && s.downloaded.Enabled == state.Enabled:
			return s.downloaded, nil
		case downloads == downloadsMax:
			return etcdsnapshot.Auth{}, fmt.Errorf("they have changed in etcd while they were read, %d times in a row", downloadsMax)
		}
		if s.downloaded, err = s.downloadAuth(ctx, progress); err != nil {
			return etcdsnapshot.Auth{}, err
		}
	}
}

func (s *running) accessChanged(ctx context.Context, wasOn bool) (bool, error) {
	changed, err := s.compareAccess(ctx, wasOn)
	switch {
	case IsDenied(err): // only an etcd with authentication denies anything
		return true, nil
	case refusedWith(err, codes.FailedPrecondition), refusedWith(err, codes.Unimplemented): // it has none
		return false, nil
	}
	return changed, err
}

func (s *running) compareAccess(ctx context.Context, wasOn bool) (changed bool, err error) {
	if s.anonymous { // a read is cheaper than AuthStatus, which takes an entry of etcd's log
		_, err := s.revision(ctx)
		return false, err
	}
	service := pb.NewAuthClient(s.conn)
	state, err := call(ctx, s.timeout, service.AuthStatus, &pb.AuthStatusRequest{})
	switch {
	case !refusedWith(err, codes.Unimplemented):
		return state.GetEnabled() != wasOn || (wasOn && state.GetAuthRevision() > s.downloaded.Revision), err
	case wasOn:
		return time.Since(s.downloadedAt) >= usersAgeMax, nil
	}
	// Before 3.5 only the error of a login tells whether authentication is on.
	_, err = call(ctx, s.timeout, service.Authenticate, &pb.AuthenticateRequest{})
	return false, err
}

// hasUsers reports whether there is a user or a role.
func (s *running) hasUsers(ctx context.Context) (bool, error) {
	users, err := call(ctx, s.timeout, pb.NewAuthClient(s.conn).UserList, &pb.AuthUserListRequest{})
	switch {
	case IsDenied(err):
		return false, errNotRoot
	case refusedWith(err, codes.Unimplemented): // a server with a part of etcd's API
		return false, nil
	case err != nil || len(users.Users) > 0:
		return true, err
	}
	roles, err := call(ctx, s.timeout, pb.NewAuthClient(s.conn).RoleList, &pb.AuthRoleListRequest{})
	return len(roles.GetRoles()) > 0, err
}

func (s *running) downloadAuth(ctx context.Context, progress func(Progress)) (etcdsnapshot.Auth, error) {
	f, err := spool.PlainTempFile("")
	if err != nil {
		return etcdsnapshot.Auth{}, temporaryFileError(err)
	}
	if err := s.download(ctx, f, progress); err != nil {
		return etcdsnapshot.Auth{}, errors.Join(err, f.Close())
	}
	r, err := etcdsnapshot.OpenFile(ctx, f)
	if err != nil {
		return etcdsnapshot.Auth{}, fmt.Errorf("etcd's snapshot: %w", err)
	}
	defer r.Close()
	return r.Auth()
}

// download writes a snapshot to a temporary file. The timeout is for each chunk.
//
// clientv3 logs in before each stream. The stream may reach a member that has not applied that login yet, and which
// refuses the token before the first chunk. So that refusal is retried until the timeout.
func (s *running) download(ctx context.Context, file io.Writer, progress func(Progress)) error {
	for end := time.Now().Add(s.timeout); ; {
		err := s.downloadOnce(ctx, file, progress)
		if !refusedWith(err, codes.Unauthenticated) || time.Now().After(end) {
			return err
		}
		if err := retry.Sleep(ctx, retryBackoff); err != nil {
			return err
		}
	}
}

func (s *running) downloadOnce(ctx context.Context, file io.Writer, progress func(Progress)) error {
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(s.timeout, cancel)
	defer stalled.Stop()
	stream, err := pb.NewMaintenanceClient(s.conn).Snapshot(limited, &pb.SnapshotRequest{})
	if err != nil {
		return sourceError(ctx, err)
	}
	for done := int64(0); ; stalled.Reset(s.timeout) {
		chunk, err := stream.Recv()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return sourceError(ctx, err)
		}
		if _, err := file.Write(chunk.Blob); err != nil {
			return temporaryFileError(err)
		}
		done += int64(len(chunk.Blob))
		progress(Progress{Phase: ReadingUsers, Done: done, Total: done + int64(chunk.RemainingBytes)})
	}
}
