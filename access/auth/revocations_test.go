package auth

import (
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/access/revocation"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfAPolicyWithRevocations(t *testing.T) {
	s := goldentest.NewSamples(t, "v16_policy_with_revocations", *update)
	p := &Policy{}
	p.SetRevocations(revocation.List{{Name: "bob", UnixNanos: 7}})
	exported, err := p.Export()
	must(t, err)
	if got, err := DecodeExport(s.Bytes("a policy", exported)); err != nil || !slices.Equal(got.Revocations, p.Revocations) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
}

func TestReplaceKeepsRevocations(t *testing.T) {
	p, list := &Policy{}, revocation.List{{Name: "bob"}}
	p.SetRevocations(list)
	p.Replace(samplePolicy(t), make([]byte, TokenKeyBytes))
	revision := p.Revision
	p.Replace(samplePolicy(t), make([]byte, TokenKeyBytes))
	if !slices.Equal(p.Revocations, list) || p.Revision != revision || len(p.Users) == 0 {
		t.Errorf("the result is %+v", p)
	}
}
