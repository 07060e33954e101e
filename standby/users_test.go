package standby

import (
	"testing"

	"github.com/kiloraft/kiloraft/access/auth"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
)

func TestUsersOfTheSource(t *testing.T) {
	at := func(revision uint64, user, hash string) *auth.Policy {
		return &auth.Policy{Revision: revision, Users: []auth.User{{Name: user, PasswordHash: []byte(hash)}}}
	}
	on := func(p *auth.Policy) *auth.Policy {
		p.Enabled, p.TokenKey = true, make([]byte, auth.TokenKeyBytes)
		return p
	}
	for name, c := range map[string]struct {
		policies
		same, follows bool
	}{
		"another salt":            {policies{at(5, "a", "x"), at(5, "a", "y"), true}, true, true},
		"a Kiloraft has one salt": {policies{at(5, "a", "x"), at(5, "a", "y"), false}, false, false},
		"a new password":          {policies{at(6, "a", "x"), at(5, "a", "y"), true}, false, true},
		"a lost password":         {policies{at(4, "a", "x"), at(5, "a", "y"), true}, false, false},
		"another user":            {policies{on(at(5, "b", "x")), at(5, "a", "x"), true}, false, false},
		"enabled":                 {policies{on(at(5, "a", "x")), at(5, "a", "y"), true}, false, true},
		"a lost enabling":         {policies{at(5, "a", "x"), on(at(5, "a", "x")), true}, false, false},
	} {
		if follows, same := c.canFollow(), c.areSame(); same != c.same || follows != c.follows {
			t.Errorf("%s: same %v, follows %v", name, same, follows)
		}
	}
}

func TestRecordsTheSourcesRevisionOfUsers(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	s := b.session(a)
	for _, p := range []auth.Policy{{Revision: 9, Roles: []auth.Role{{Name: "lost"}}}, {Revision: 3}} {
		must(b.service.ReplaceAccess(b.ctx, &pb.Access{Policy: must(p.Export())}))
	}
	b.check(s.attach(b.ctx))
	if got := s.status().Record.Source.UsersRevision; got != 3 {
		t.Errorf("it has recorded %d", got)
	}
}
