package users

import (
	"errors"
	"fmt"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
)

// is reports whether a node has answered with one of etcd's errors.
func is(err, etcdError error) bool {
	return err != nil && err.Error() == rpctypes.ErrorDesc(etcdError)
}

// Explain is explain for a call of another command. user and role are those that the call names, or empty.
func Explain(cc *cli.Context, user, role string, err error) error {
	return explain(cc, subject{user, role}, err)
}

// explain replaces etcd's errors, which name nothing, by ones that say what to do.
func explain(cc *cli.Context, s subject, err error) error {
	switch {
	case is(err, rpctypes.ErrGRPCUserNotFound):
		if name, _, joined := strings.Cut(s.User, ":"); joined {
			s.User = name + ":…" // the rest may be meant as a password
		}
		return cli.NotFoundf("there is no user %q; `kiloraft user list` shows all", s.User)
	case is(err, rpctypes.ErrGRPCRoleNotFound):
		return cli.NotFoundf("there is no role %q; `kiloraft role list` shows all, and `kiloraft role add` adds one", s.Role)
	case is(err, rpctypes.ErrGRPCRoleNotGranted):
		return cli.NotFoundf("user %q does not have the role %q; `kiloraft user show` shows a user's roles", s.User, s.Role)
	case is(err, rpctypes.ErrGRPCUserAlreadyExist):
		return fmt.Errorf("user %q exists already; `kiloraft user passwd` changes a password", s.User)
	case is(err, rpctypes.ErrGRPCRoleAlreadyExist):
		return fmt.Errorf("role %q exists already; `kiloraft role show` shows its permissions", s.Role)
	case is(err, rpctypes.ErrGRPCInvalidAuthMgmt):
		return errors.New("the user root and its role root must stay while authentication is on; `kiloraft auth disable` switches it off")
	case is(err, rpctypes.ErrGRPCRootUserNotExist):
		return errors.New("the user root is missing: run `kiloraft user add root` and `kiloraft user grant-role root root` first")
	case is(err, rpctypes.ErrGRPCRootRoleNotExist):
		return errors.New("the user root lacks the role root: run `kiloraft user grant-role root root` first")
	case is(err, rpctypes.ErrGRPCUserEmpty):
		return errors.New("denied: authentication is on; pass --user root, or another user with the role root")
	case is(err, rpctypes.ErrGRPCPermissionDenied) && cc.UserName() != "":
		return fmt.Errorf("denied: user %q lacks the role root, which this command needs", cc.UserName())
	case is(err, rpctypes.ErrGRPCPermissionDenied):
		return errors.New("denied: the certificate's common name is not a user with the role root; " +
			"pass --user root, or use an admin certificate")
	case is(err, rpctypes.ErrGRPCNotSupportedForLearner):
		return errors.New("this cluster is a standby, which rejects this command until it is promoted; " +
			"run the command on its source, which `kiloraft standby status` shows")
	}
	return err
}
