package etcdimport

// A load writes all users and roles at once. Otherwise they are written by etcd's Auth service, one change at a time.
//
// Invariants:
//
//   - What was read from a source with authentication is served only with authentication. So syncUsers runs after each
//     read of keys or events, and before they are written. A load switches authentication on before it ends.
//   - Authentication is switched off only after the source has done so during the import.
//   - The import's own login is checked against the source's users before they are written.
//   - If the source has no users and no roles, those of the target stay.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

var (
	// ErrUsers is wrapped by the errors that Config.SkipUsers avoids, also by the next three.
	ErrUsers = errors.New("the users and roles cannot be copied")
	// ErrTargetAuthOn: switch it off for the import.
	ErrTargetAuthOn = fmt.Errorf("%w: authentication is on in the target, and off in the source", ErrUsers)
	// ErrTargetHasUsers: use Config.Replace.
	ErrTargetHasUsers = fmt.Errorf("%w: the target has its own", ErrUsers)
	// ErrNotRoot: log in to the source as a user with the role root.
	ErrNotRoot = fmt.Errorf("%w: %w", ErrUsers, errNotRoot)
)

// users is how far an import is with the users and roles.
type users struct {
	wanted  *policy // nil until the source has a user or a role
	written *policy
}

// protects reports whether the source had authentication when its users were read last.
func (u *users) protects() bool { return u.wanted != nil && u.wanted.Enabled }

// toLoad returns the users and roles for a load, or nil if those of the target stay.
func (u *users) toLoad() *auth.Policy {
	if u.wanted == nil {
		return nil
	}
	return &auth.Policy{Users: u.wanted.Users, Roles: u.wanted.Roles, Enabled: u.wanted.Enabled}
}

// endsWithLoad reports whether the import has no access to the target after its load. A snapshot can do without.
func (m *importer) endsWithLoad() bool {
	return m.Login.Anonymous && m.users.protects() && m.result.Way == InBulk && !m.source.isLive()
}

// isShutOut reports whether a load has switched authentication on for an import that has no login.
func (m *importer) isShutOut(ctx context.Context) bool {
	if !m.endsWithLoad() {
		return false
	}
	state, err := bulkload.Call(ctx, m.Target, m.Auth.AuthStatus, &pb.AuthStatusRequest{})
	return err == nil && state.Enabled
}

func (m *importer) checkLogin() error {
	if m.users.wanted == nil || m.endsWithLoad() {
		return nil
	}
	return m.Login.Check(&m.users.wanted.Policy, "etcd")
}

// readUsers reads the source's users and roles, and checks that the target can take them. It changes nothing.
func (m *importer) readUsers(ctx context.Context) error {
	if m.SkipUsers {
		return nil
	}
	a, err := m.source.auth(ctx, m.Progress)
	var p *policy
	if err == nil {
		p, err = newPolicy(a)
	}
	switch old := m.users.wanted; {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, errNotRoot):
		return ErrNotRoot
	case err != nil:
		return fmt.Errorf("%w: %w", ErrUsers, err)
	case old == nil && p.isEmpty(), old != nil && bytes.Equal(old.record, p.record):
		return nil
	}
	for _, text := range p.warnings {
		m.Warn(text)
	}
	m.users.wanted = p
	if err := m.checkTargetUsers(ctx); err != nil {
		return err
	}
	return m.checkLogin()
}

// rereadUsers is readUsers if the source may protect its keys differently by now.
func (m *importer) rereadUsers(ctx context.Context) error {
	if m.SkipUsers {
		return nil
	}
	if changed, err := m.source.accessChanged(ctx, m.users.protects()); err != nil || !changed {
		return err
	}
	return m.readUsers(ctx)
}

// syncUsers makes a target that has keys protect them as the source does.
func (m *importer) syncUsers(ctx context.Context) error {
	err := m.rereadUsers(ctx)
	if err != nil && !errors.Is(err, bulkload.ErrNoLogin) { // the keys matter more than the import's own access
		return err
	}
	return cmp.Or(err, m.writeUsers(ctx))
}

// explainDenial is for an error by which the source may have shut the import out. The target then gets authentication
// with the users that it has, if root is among them.
func (m *importer) explainDenial(ctx context.Context, err error) error {
	if m.SkipUsers || (!IsDenied(err) && !errors.Is(err, ErrNotRoot)) {
		return err
	}
	if m.users.written != nil && !m.result.AuthEnabled {
		_, failure := m.Auth.AuthEnable(ctx, &pb.AuthEnableRequest{})
		m.result.AuthEnabled = failure == nil
	}
	if errors.Is(err, ErrNotRoot) {
		return err
	}
	return fmt.Errorf("%w (%w)", ErrNotRoot, err)
}

// checkTargetUsers fails unless the import may replace the users and roles of the target.
func (m *importer) checkTargetUsers(ctx context.Context) error {
	if m.users.written != nil || m.interrupted != nil && m.interrupted.KeysWritten && m.isShutOut(ctx) {
		return nil
	}
	has, err := m.Target.ReadPolicy(ctx)
	switch {
	case err != nil:
		return err
	case has.Enabled && !m.users.protects():
		return ErrTargetAuthOn
	case m.Replace, m.interrupted != nil && m.users.wanted.hasAll(has): // its load has written them
		return nil
	case len(has.Users) > 0:
		return fmt.Errorf("%w, such as the user %s", ErrTargetHasUsers, quoted([]byte(has.Users[0].Name)))
	case len(has.Roles) > 0:
		return fmt.Errorf("%w, such as the role %s", ErrTargetHasUsers, quoted([]byte(has.Roles[0].Name)))
	}
	return nil
}

// writeUsers gives the target the users, roles and state of authentication that were read last, unless that is done.
// It compares anew after a failure, which may be that of a change whose first answer was lost.
func (m *importer) writeUsers(ctx context.Context) error {
	if m.users.wanted == m.users.written {
		return nil
	}
	if err := m.checkTargetUsers(ctx); err != nil {
		return err
	}
	m.result.TargetChanged = true
	if err := m.Target.Repeat(ctx, m.changeUsers); err != nil {
		return fmt.Errorf("write users and roles: %w", err)
	}
	m.usersWritten()
	return nil
}

func (m *importer) changeUsers(ctx context.Context) error {
	has, err := m.Target.ReadPolicy(ctx)
	if err != nil {
		return err
	}
	changes := m.Target.PolicyChanges(m.Auth, has, &m.users.wanted.Policy)
	for i, change := range changes {
		m.Progress(Progress{Phase: WritingUsers, Done: int64(i), Total: int64(len(changes))})
		if err := change(ctx); err != nil {
			return err
		}
	}
	return nil
}

// usersWritten notes that the target has the users and roles that were read last.
func (m *importer) usersWritten() {
	if p := m.users.wanted; p != nil {
		m.users.written = p
		m.result.Users, m.result.Roles, m.result.AuthEnabled = len(p.Users), len(p.Roles), p.Enabled
	}
}
