package authn

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

var (
	cluster  = Port{Kind: ClusterPort}
	insecure = Port{Kind: InsecurePort}
)

// outcomeOf returns a user's name, "unrestricted", "node" or the error.
func outcomeOf(c Caller, err error) any {
	switch {
	case err != nil && c.Rights() != nil:
		return "refused, but with rights"
	case err != nil:
		return err
	case c.IsNode():
		return "node"
	case c.Rights() == auth.Unrestricted:
		return "unrestricted"
	}
	return c.Rights().User()
}

func TestWhoCalls(t *testing.T) {
	r := newRig(t)
	token, byName := r.token("app"), Port{CommonNameIsUser: true}
	const all = "unrestricted"
	empty, invalid, denied := rpctypes.ErrGRPCUserEmpty, rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCPermissionDenied
	cases := map[string]struct {
		ctx     context.Context
		on, off any
	}{
		"a node":                           {r.connect(cluster, certificate("n", certs.Node)), "node", "node"},
		"an admin":                         {r.connect(cluster, certificate("app", certs.Admin)), all, all},
		"a client":                         {r.connect(cluster, certificate("app", certs.Client)), "app", all},
		"a client who is no user":          {r.connect(cluster, certificate("nobody", certs.Client)), denied, all},
		"a client without a name":          {r.connect(cluster, certificate("", certs.Client)), empty, all},
		"a client with a token":            {with(r.connect(cluster, certificate("root", certs.Client)), "token", token), "app", all},
		"an admin with a token":            {with(r.connect(cluster, certificate("root", certs.Admin)), "token", token), "app", all},
		"a node with a token":              {with(r.connect(cluster, certificate("n", certs.Node)), "token", token), "app", "node"},
		"an admin with a bad token":        {with(r.connect(cluster, certificate("root", certs.Admin)), "token", "bad"), invalid, all},
		"a foreign name":                   {r.connect(byName, certificate("app", certs.NoRole)), "app", all},
		"a foreign name that is not asked": {r.connect(Port{}, certificate("root", certs.NoRole)), empty, all},
		"a foreign node":                   {r.connect(byName, certificate("n", certs.Node)), denied, all},
		"a foreign admin":                  {r.connect(byName, certificate("app", certs.Admin)), "app", all},
		"nobody":                           {r.connect(Port{}), empty, ErrAnonymous},
		"nobody, where that is allowed":    {r.connect(Port{AllowAnonymous: true}), empty, all},
		"nobody on the insecure port":      {r.connect(insecure), empty, all},
		"an unknown listener":              {t.Context(), empty, ErrAnonymous},
		"a token":                          {with(r.connect(Port{}), "token", token), "app", ErrAnonymous},
		"a token of HTTP":                  {with(r.connect(insecure), "authorization", token), "app", all},
		"a bearer":                         {with(r.connect(insecure), "authorization", "bearer  "+token), "app", all},
	}
	for name, c := range cases {
		caller, err := r.Identify(c.ctx)
		if got := outcomeOf(caller, err); got != c.on {
			t.Errorf("%s: %v, want %v", name, got, c.on)
		} else if caller.connection != nil && caller.IsStranger() != (err != nil) {
			t.Errorf("%s: the connection is a stranger's: %v", name, caller.IsStranger())
		}
	}
	r.change(disable)
	for name, c := range cases {
		if got := outcomeOf(r.Identify(c.ctx)); got != c.off {
			t.Errorf("%s, with authentication off: %v, want %v", name, got, c.off)
		}
	}
}

func TestOnlyTheInsecurePortReadsTheRoleHeader(t *testing.T) {
	r := newRig(t)
	for port, want := range map[Port]any{insecure: "node", cluster: rpctypes.ErrGRPCUserEmpty, {AllowAnonymous: true}: rpctypes.ErrGRPCUserEmpty} {
		ctx := with(r.connect(port), RoleHeader, "node")
		if got := outcomeOf(r.Identify(ctx)); got != want || HasNodeRole(ctx) != (port == insecure) {
			t.Errorf("%+v: %v, want %v", port, got, want)
		}
	}
}

// Each token is used before it ends, so the cache has it.
func TestTokensEnd(t *testing.T) {
	for name, end := range map[string]func(*rig){
		"with their time":      func(*rig) { time.Sleep(tokenTTL + time.Second) },
		"with the password":    func(r *rig) { r.change(newPassword) },
		"with the user":        func(r *rig) { r.change(deleteApp) },
		"with a new token key": func(r *rig) { r.change(disable, enable(2)) },
		"for a namesake": func(r *rig) {
			r.change(deleteApp, func(p *auth.Policy) error { return p.AddUser("app", cheapHash("app"), false) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				ctx := with(r.connect(Port{}), "token", r.token("app"))
				r.change(grantRead("x", "y"))
				time.Sleep(tokenTTL - time.Second)
				r.identify(ctx)
				end(r)
				if _, err := r.Identify(ctx); err != rpctypes.ErrGRPCInvalidAuthToken {
					t.Error(err)
				}
			})
		})
	}
}

func TestHoldOutlastsALongElectionTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.ElectionTimeout = retry.ElectionTimeout(5 * time.Second)
		r.stale.Store(true)
		began := time.Now()
		if _, err := r.ValidView(t.Context()); err != errStale || time.Since(began) != 15*time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

// A check that waited for later changes too would never end during a series of them.
func TestCheckWaitsForTheChangesHeardBeforeIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.heard = policyseq.NewHeard(func() {})
		r.sequence.Store(5)
		ctx := with(r.connect(Port{}), "token", r.token("app"))
		open, checked := r.identify(ctx), make(chan error, 1)
		r.heard.Raise(6)
		if _, err := r.Identify(r.connect(Port{})); err != rpctypes.ErrGRPCUserEmpty {
			t.Errorf("a stranger: %v", err)
		}
		go func() { checked <- open.Check(ctx) }()
		if synctest.Wait(); len(checked) > 0 {
			t.Fatalf("the check has not waited: %v", <-checked)
		}
		r.heard.Raise(7)
		r.sequence.Store(6)
		r.change()
		if err := <-checked; err != nil {
			t.Error(err)
		}
	})
}

func TestStaleNodeHoldsUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		ctx := with(r.connect(Port{}), "token", r.token("app"))
		open, began := r.identify(ctx), time.Now()
		r.stale.Store(true)

		if err := r.identify(r.connect(cluster, certificate("a", certs.Admin))).Check(ctx); err != nil {
			t.Errorf("an admin: %v", err)
		}
		if _, err := r.Identify(r.connect(Port{})); err != errStale || time.Since(began) != 0 {
			t.Errorf("a stranger: %v after %v", err, time.Since(began))
		}
		waits := map[string]func() error{
			"Identify": func() error { _, err := r.Identify(ctx); return err },
			"LogIn":    func() error { _, err := r.LogIn(ctx, "app", "app"); return err },
			"Check":    func() error { return open.Check(ctx) },
		}
		for name, wait := range waits {
			began = time.Now()
			if err := wait(); err != errStale || time.Since(began) != holdMax {
				t.Errorf("%s: %v after %v", name, err, time.Since(began))
			}
		}

		// Calls that were held meet the policy that the node has missed.
		for name, want := range map[string]error{"Identify": rpctypes.ErrGRPCInvalidAuthToken, "LogIn": rpctypes.ErrGRPCAuthFailed, "Check": ErrRightsChanged} {
			go func() {
				if err := waits[name](); err != want {
					t.Errorf("%s: %v, want %v", name, err, want)
				}
			}()
		}
		synctest.Wait()
		r.stale.Store(false)
		r.change(newPassword)
		time.Sleep(time.Second)
	})
}

func TestStrangersHaveFewCalls(t *testing.T) {
	r := newRig(t)
	ctx := r.connect(Port{})
	stranger := r.Unidentified(with(ctx, "token", "bad"))
	var ends []func()
	for range strangerCallsMax {
		end, err := stranger.BeginStrangerCall(false)
		if err != nil {
			t.Fatal(err)
		}
		ends = append(ends, end)
	}
	if _, err := stranger.BeginStrangerCall(false); err != errStrangerCalls || !stranger.IsStranger() {
		t.Errorf("one call more: %v", err)
	}
	for _, end := range ends {
		end()
	}
	if len(r.strangers.open) != 0 {
		t.Errorf("calls that have ended are counted: %v", r.strangers.open)
	}
	if c := r.Unidentified(with(ctx, "token", r.token("app"))); c.IsStranger() || c.Rights() != nil {
		t.Errorf("with a valid token: a stranger: %v, rights: %v", c.IsStranger(), c.Rights())
	}
}

func TestIdentifyingAllocatesNothingWhileAuthenticationIsOff(t *testing.T) {
	r := newRig(t)
	r.change(disable)
	ctx := with(r.connect(insecure), "token", "ignored")
	if n := testing.AllocsPerRun(100, func() { _ = r.identify(ctx).Check(ctx) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// BenchmarkCallWithToken has the steps of one unary call.
func BenchmarkCallWithToken(b *testing.B) {
	r := newRig(b)
	ctx := with(r.connect(Port{}), "token", r.token("app"))
	b.ReportAllocs()
	for b.Loop() {
		r.ByCertificate(ctx)
		caller, err := r.Identify(ctx)
		if err != nil || caller.Check(ctx) != nil || !caller.Rights().AllowsKey(auth.Read, []byte("b")) || caller.Check(ctx) != nil {
			b.Fatal("refused")
		}
	}
}

func TestStrangersAreChargedForOpenCalls(t *testing.T) {
	r := newRig(t)
	caller := r.Unidentified(r.connect(Port{}))
	charged := &caller.connection.(*fakeConnection).charged
	for lasting, want := range map[bool]int64{false: strangerCallBytes, true: strangerLastingCallBytes} {
		end, err := caller.BeginStrangerCall(lasting)
		if err != nil || charged.Load() != want {
			t.Fatalf("lasting: %v: %d bytes, %v", lasting, charged.Load(), err)
		}
		end()
	}
}
