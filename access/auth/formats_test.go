package auth

import (
	"bytes"
	"flag"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

func TestFormatOfPoliciesAndTokens(t *testing.T) {
	s := goldentest.NewSamples(t, "v5_users_and_roles", *update)
	on, off := samplePolicy(t), samplePolicy(t)
	off.Disable()
	add := func(name string, p *Policy) {
		record, err := p.Encode()
		must(t, err)
		decoded, err := DecodePolicy(s.Bytes(name, record))
		must(t, err)
		if again, _ := decoded.Encode(); !bytes.Equal(again, record) || decoded.Enabled != p.Enabled || decoded.Revision != p.Revision {
			t.Errorf("%s: decoded %+v", name, decoded)
		}
	}
	add("empty", &Policy{})
	add("on", on)
	add("off", off)
	s.Bytes("a token", []byte(NewView(on).NewToken("app", on.User("app").PasswordHash, 1_800_000_000)))
	s.Check()
}

func TestFormatOfPasswordRevisions(t *testing.T) {
	s := goldentest.NewSamples(t, "v8_password_revisions", *update)
	earlier, p := samplePolicy(t), samplePolicy(t)
	p.User("app").PasswordRevision = 300
	record, err := p.Encode()
	must(t, err)
	decoded, err := DecodePolicy(s.Bytes("a policy", record))
	must(t, err)
	view := NewView(decoded)
	if decoded.User("app").PasswordRevision != 300 || view.Rights("app").SamePassword(NewView(earlier).Rights("app")) {
		t.Errorf("decoded %+v", decoded)
	}
	s.Bytes("a token", []byte(view.NewToken("app", p.User("app").PasswordHash, 1_800_000_000)))
	s.Check()

	exported, _ := p.Export()
	if want, _ := earlier.Export(); !bytes.Equal(exported, want) {
		t.Error("earlier releases cannot read the export")
	}
}
