package authn

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/network/certs"
)

func TestOpenCallsEndWhenTheyLoseARight(t *testing.T) {
	withToken := func(port Port) func(*rig) context.Context {
		return func(r *rig) context.Context { return with(r.connect(port), "token", r.token("app")) }
	}
	whileOff := func(role certs.Role) func(*rig) context.Context {
		return func(r *rig) context.Context {
			r.change(disable)
			return r.connect(cluster, certificate("root", role))
		}
	}
	withName := func(r *rig) context.Context { return r.connect(cluster, certificate("app", certs.Client)) }
	user := withToken(insecure)
	for name, c := range map[string]struct {
		caller  func(*rig) context.Context
		changes [][]edit
		ends    bool
	}{
		"a range is revoked":                 {user, [][]edit{{revoke("a", "c")}}, true},
		"a range shrinks":                    {user, [][]edit{{revoke("a", "c"), grantRead("a", "b")}}, true},
		"a range is cut in two":              {user, [][]edit{{revoke("a", "c"), grantRead("a", "b"), grantRead("b", "c")}}, false},
		"a range is granted":                 {user, [][]edit{{grantRead("x", "y")}}, false},
		"a later range is revoked":           {user, [][]edit{{grantRead("x", "y")}, {revoke("x", "y")}}, true},
		"a range comes back":                 {user, [][]edit{{revoke("a", "c")}, {grantRead("a", "c")}}, true},
		"another user is deleted":            {user, [][]edit{{func(p *auth.Policy) error { return p.DeleteUser("other") }}}, false},
		"the user is deleted":                {withName, [][]edit{{deleteApp}}, true},
		"the password changes":               {user, [][]edit{{newPassword}}, true},
		"an unused password changes":         {withName, [][]edit{{newPassword}}, false},
		"the token key changes":              {user, [][]edit{{disable, enable(2)}}, true},
		"authentication ends":                {user, [][]edit{{disable}}, false},
		"it ends on a port for passwords":    {withToken(Port{}), [][]edit{{disable}}, true},
		"it ends and begins":                 {withName, [][]edit{{disable}, {enable(2)}}, true},
		"it begins":                          {whileOff(certs.Client), [][]edit{{enable(2)}}, true},
		"it begins during an admin's call":   {whileOff(certs.Admin), [][]edit{{enable(2)}}, false},
		"the policy changes while it is off": {whileOff(certs.Client), [][]edit{{deleteApp}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				ctx := c.caller(r)
				caller, told := r.identify(ctx), 0
				stop := caller.OnLoss(func(error) { told++ })
				time.Sleep(2 * tokenTTL) // an open call outlasts its token
				for _, edits := range c.changes {
					r.change(edits...)
					synctest.Wait()
				}
				if err := caller.Check(ctx); (err == ErrRightsChanged) != c.ends || (told == 1) != c.ends || told > 1 {
					t.Errorf("Check returns %v, and the call was told %d times", err, told)
				}
				if stop(); len(r.waiting.calls) != 0 {
					t.Error("the call is kept after its end")
				}
			})
		})
	}
}

func TestOpenCallsGainRights(t *testing.T) {
	r := newRig(t)
	ctx := with(r.connect(Port{}), "token", r.token("app"))
	caller := r.identify(ctx)
	r.change(grantRead("x", "y"))
	if err := caller.Check(ctx); err != nil || !caller.Rights().AllowsKey(auth.Read, []byte("x")) {
		t.Error(err)
	}
}

func TestAUserIsNoOperatorWhenAuthenticationEnds(t *testing.T) {
	r := newRig(t)
	ctx := with(r.connect(Port{Kind: InsecurePort}), "token", r.token("app"))
	caller := r.identify(ctx)
	r.change(disable)
	if err := caller.Check(ctx); err != nil || !caller.Rights().IsRoot() || caller.IsOperator() {
		t.Errorf("all rights: %v, operator: %v, %v", caller.Rights().IsRoot(), caller.IsOperator(), err)
	}
}

func TestLossBeforeOnLossIsTold(t *testing.T) {
	r := newRig(t)
	caller := r.identify(with(r.connect(Port{}), "token", r.token("app")))
	r.change(deleteApp)
	told := make(chan error, 1)
	defer caller.OnLoss(func(err error) { told <- err })()
	if err := <-told; err != ErrRightsChanged {
		t.Error(err)
	}
}

// The node has not installed the policies that the caller is checked against.
func TestRightsUnderANewerPolicy(t *testing.T) {
	r := newRig(t)
	root := r.identify(with(r.connect(insecure), "token", r.token("root")))
	under := func(c Caller, edit edit) *auth.Rights {
		next := r.current.Load().Policy().Clone()
		_ = edit(next)
		return c.RightsUnder(auth.NewView(next))
	}
	if !under(root, deleteApp).IsRoot() {
		t.Error("root is not root")
	}
	if under(root, disable) != nil || under(root, func(p *auth.Policy) error { return p.SetPassword("root", cheapHash("new")) }) != nil {
		t.Error("a token that has ended has rights")
	}
	r.change(disable)
	if anonymous := r.identify(r.connect(insecure)); under(anonymous, enable(2)) != nil || !under(anonymous, deleteApp).IsRoot() {
		t.Error("an anonymous caller is not root exactly while authentication is off")
	}
}
