package join

import (
	"testing"

	etcdmember "github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/meta/catalog"
)

func TestWhomACallIsFor(t *testing.T) {
	flags := func(name, token string) *etcdmember.Config { return &etcdmember.Config{Name: name, LatestToken: token} }
	production, none := etcdmember.TokenDigest("production"), etcdmember.TokenDigest(etcdmember.DefaultToken)
	for what, c := range map[string]struct {
		address, name string
		digest        uint64
		process       *etcdmember.Config
		want          bool
	}{
		"the member":                    {"a:1", "a", production, flags("a", "production"), true},
		"no token, where there was one": {"a:1", "a", production, flags("a", etcdmember.DefaultToken), false},
		"a member of kubeadm":           {"a:1", "a", none, flags("a", etcdmember.DefaultToken), true},
		"the member, of unknown token":  {"a:1", "a", 0, flags("a", "production"), true},
		"anybody, for an older cluster": {"", "", 0, flags("b", "scratch"), true},
		"a node with --init-alone":      {"a:1", "", 0, nil, true},
		"another host name":             {"b:1", "a", production, flags("a", "production"), false},
		"another name":                  {"a:1", "a", production, flags("b", "production"), false},
		"another token":                 {"a:1", "a", production, flags("a", "scratch"), false},
		"a token, where there was none": {"a:1", "a", none, flags("a", "scratch"), false},
		"a node, in place of a member":  {"a:1", "a", production, nil, false},
		"a member, in place of a node":  {"a:1", "", 0, flags("a", ""), false},
	} {
		var call MemberCall
		call.Callee.Address, call.Callee.Name, call.Callee.TokenDigest = c.address, c.name, c.digest
		if got := call.isFor(c.process, "a:1"); got != c.want {
			t.Errorf("%s: got %v", what, got)
		}
		if got := call.lacksToken(c.process, "a:1"); got != (what == "no token, where there was one") {
			t.Errorf("%s: lacksToken is %v", what, got)
		}
	}
}

func TestWhichTokenProtectsAMembersPlace(t *testing.T) {
	digest := etcdmember.TokenDigest
	production, none := digest("production"), digest(etcdmember.DefaultToken)
	for what, c := range map[string]struct {
		founder, member uint64
		caller          string
		want            uint64
	}{
		"its own":                         {production, digest("later"), "production", digest("later")},
		"the founder's, if it has none":   {production, none, etcdmember.DefaultToken, production},
		"the default, if all have it":     {none, none, etcdmember.DefaultToken, none},
		"the default, for empty flags":    {digest(""), digest(""), "", none},
		"the caller's, if none is listed": {0, 0, "production", production},
		"none that is known":              {0, 0, etcdmember.DefaultToken, 0},
	} {
		r := catalog.Roster{{ID: 1, ClusterTokenDigest: c.founder}, {ID: 2, ClusterTokenDigest: c.member}}
		if got := ExpectedToken(&r[1], r, &etcdmember.Config{LatestToken: c.caller}); got != c.want {
			t.Errorf("%s: got %x, want %x", what, got, c.want)
		}
	}
}
