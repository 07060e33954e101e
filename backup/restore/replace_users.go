package restore

// Users and roles are changed by etcd's Auth service, one right at a time.
//
// Invariants:
//
//   - The keys of a backup with authentication are served only with authentication. That comes on before the first
//     of them is written, and before an interrupted load is ended.
//   - A restore locks out neither itself nor root. Its login is checked before anything changes, and while
//     authentication is on, root and its own user keep their passwords.
//   - A restore never switches authentication off.

import (
	"bytes"
	"context"
	"fmt"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/revocation"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

// wantedPolicy returns the users and roles that a cluster gets, and says where they differ from the backup's.
func (r *replacement) wantedPolicy(present *auth.Policy) (wanted *auth.Policy, warnings []string) {
	switch saved := r.plan.Policy; {
	case saved.Skipped:
		return present, nil
	case present.Enabled && !saved.Enabled:
		return present, []string{"authentication is on, but was off in the backup, so it stays on with the current " +
			"users and roles; to restore those in the backup, run `kiloraft auth disable` first"}
	}
	wanted = r.plan.Policy.Clone()
	for _, name := range []string{auth.Root, r.options.Login.User} {
		today := present.User(name)
		if !present.Enabled || today == nil || !today.HasRole(auth.Root) {
			continue
		}
		_ = wanted.AddUser(name, nil, false) // unless the backup has the user
		u := wanted.User(name)
		if !u.HasRole(auth.Root) || !bytes.Equal(u.PasswordHash, today.PasswordHash) {
			warnings = append(warnings, fmt.Sprintf("user %q keeps its current password and the root role", name))
		}
		u.PasswordHash, u.NoPassword = today.PasswordHash, today.NoPassword
		_ = wanted.GrantRole(name, auth.Root) // that role always exists
	}
	return wanted, warnings
}

// compareUsers returns the number of changes. It fails if this process could not go on after them.
func (r *replacement) compareUsers(ctx context.Context) (int, error) {
	present, err := r.Target.ReadPolicy(ctx)
	if err != nil {
		return 0, err
	}
	wanted, warnings := r.wantedPolicy(present)
	if !present.Enabled { // otherwise the cluster has accepted the login, and wanted keeps it
		if err := r.options.Login.Check(wanted, "the backup"); err != nil {
			return 0, err
		}
	}
	for _, text := range warnings {
		r.Warn("warning: " + text)
	}
	r.result.AuthEnabled = wanted.Enabled
	return len(r.Target.PolicyChanges(r.options.Auth, present, wanted)), nil
}

// replaceUsers compares anew after a failure, which may be that of a change whose first answer was lost.
func (r *replacement) replaceUsers(ctx context.Context) error {
	r.Progress(Progress{Phase: bulkload.WritingUsers.String()})
	return r.Target.Repeat(ctx, func(ctx context.Context) error {
		present, err := r.Target.ReadPolicy(ctx)
		if err != nil {
			return err
		}
		wanted, _ := r.wantedPolicy(present)
		for _, change := range r.Target.PolicyChanges(r.options.Auth, present, wanted) {
			if err := change(ctx); err != nil {
				return fmt.Errorf("write users and roles: %w", err)
			}
		}
		return nil
	})
}

// addRevocations gives another cluster the backup's revoked certificates. The list of the backup's own cluster is
// newer than the backup, unless that cluster has gone back to older disks.
func (r *replacement) addRevocations(ctx context.Context) error {
	list := r.plan.Policy.Revocations
	if len(list) == 0 || (r.Target.Client.Cluster() == r.Repository.ClusterID() && r.advance == 0) {
		return nil
	}
	request := &pb.RevokeCertificateRequest{List: revocation.AppendList(nil, list)}
	if _, err := bulkload.Call(ctx, r.Target, r.Target.Admin.RevokeCertificate, request); err != nil {
		return fmt.Errorf("copy the backup's list of revoked certificates: %w", err)
	}
	return nil
}

// abandonLoad lets the cluster serve the keys of an interrupted load, under the backup's users and roles.
func (r *replacement) abandonLoad(ctx context.Context) error {
	present, err := r.Target.ReadPolicy(ctx)
	if err != nil {
		return err
	}
	wanted, _ := r.wantedPolicy(present)
	return bulkload.Abandon(ctx, r.Target, r.load, wanted)
}
