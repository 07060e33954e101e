package auth

import (
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func TestLifeOfAToken(t *testing.T) {
	const expires = 1000
	p := samplePolicy(t)
	token := NewView(p).NewToken("app", p.User("app").PasswordHash, expires)
	for name, c := range map[string]struct {
		change func(*Policy)
		now    uint64
		valid  bool
	}{
		"before its expiry": {func(*Policy) {}, expires - 1, true},
		"at its expiry":     {func(*Policy) {}, expires, false},
		"a revoked role":    {func(p *Policy) { must(t, p.RevokeRole("app", "r")) }, 0, true},
		"a new password":    {func(p *Policy) { must(t, p.SetPassword("app", []byte("new"))) }, 0, false},
		"a deleted user":    {func(p *Policy) { must(t, p.DeleteUser("app")) }, 0, false},
		"a new user":        {func(p *Policy) { must(t, p.DeleteUser("app"), p.AddUser("app", []byte("new"), false)) }, 0, false},
		"switched off":      {(*Policy).Disable, 0, false},
		"switched on anew":  {func(p *Policy) { p.Disable(); must(t, p.Enable(testKey(2))) }, 0, false},
	} {
		next := p.Clone()
		c.change(next)
		rights, until, err := NewView(next).CheckToken(token, c.now)
		if c.valid && (err != nil || rights.User() != "app" || until != expires) || !c.valid && (err != rpctypes.ErrGRPCInvalidAuthToken || rights != nil) {
			t.Errorf("%s: %+v, %v", name, rights, err)
		}
	}
}

func TestForgedTokens(t *testing.T) {
	v := NewView(samplePolicy(t))
	hash := v.Policy().User("app").PasswordHash
	token := v.NewToken("app", hash, 1000)
	forged := []string{"", token + "A", token + token, strings.Repeat("A", 1<<20), v.NewToken(Root, hash, 1000), v.NewToken("cert", nil, 1000), v.NewToken("nobody", nil, 1000)}
	raw, _ := tokenEncoding.DecodeString(token)
	for i := range 8 * len(raw) {
		raw[i/8] ^= 1 << (i % 8)
		forged = append(forged, tokenEncoding.EncodeToString(raw), token[:i%len(token)])
		raw[i/8] ^= 1 << (i % 8)
	}
	for _, token := range forged {
		if _, _, err := v.CheckToken(token, 0); err != rpctypes.ErrGRPCInvalidAuthToken {
			t.Errorf("%.100q: %v", token, err)
		}
	}
}

func TestLongestNameHasAToken(t *testing.T) {
	p, name := samplePolicy(t), strings.Repeat("n", NameBytesMax)
	must(t, p.AddUser(name, []byte("hash"), false))
	v := NewView(p)
	if rights, _, err := v.CheckToken(v.NewToken(name, []byte("hash"), 1<<63), 0); rights.User() != name {
		t.Error(err)
	}
}
