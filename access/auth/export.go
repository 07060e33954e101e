package auth

import "bytes"

// Export returns the policy's record with a token key of zeros, or nil for the zero Policy. Whoever has the real key can sign
// tokens, so it stays in the cluster.
func (p *Policy) Export() ([]byte, error) {
	if p.Revision == 0 {
		return nil, nil
	}
	return p.withoutTokens().Encode()
}

// withoutTokens returns a copy without what only the tokens of this cluster need.
func (p *Policy) withoutTokens() *Policy {
	c := p.Clone()
	c.TokenKey = make([]byte, len(p.TokenKey))
	for i := range c.Users {
		c.Users[i].PasswordRevision = 0
	}
	return c
}

// DecodeExport decodes what Export returned. The result is for Replace: its token key is known to everybody.
func DecodeExport(exported []byte) (*Policy, error) {
	if len(exported) == 0 {
		return &Policy{}, nil
	}
	return DecodePolicy(exported)
}

// Replace gives p the users, the roles and the state of authentication of another policy, unless it has them. tokenKey is
// TokenKeyBytes random bytes. p keeps its Revocations.
func (p *Policy) Replace(source *Policy, tokenKey []byte) {
	if bytes.Equal(p.content(), source.content()) {
		return
	}
	revision, revocations := max(p.Revision+1, source.Revision), p.Revocations
	*p = *source.Clone()
	p.Revocations = revocations
	if p.Revision = revision; p.Enabled {
		p.TokenKey = tokenKey
	}
}

// content returns bytes that are equal for policies that differ only in their revisions, token keys and revocations.
func (p *Policy) content() []byte {
	c := p.withoutTokens()
	c.Revision, c.Revocations = 0, nil
	return c.encode()
}
