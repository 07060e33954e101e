package repository

import (
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/revocation"
)

func TestRevocationsAreTheLastThatWereSaved(t *testing.T) {
	p := &auth.Policy{}
	w := policyWorld(t, p)
	expect := func(what string, want revocation.List) {
		t.Helper()
		if got, notes, err := w.repository.Revocations(t.Context()); err != nil || notes != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %+v, %q, %v", what, got, notes, err)
		}
	}
	expect("none", nil)
	save := func(list revocation.List) {
		p.SetRevocations(list)
		w.write("a=2")
		w.tick(p)
		expect("the same chain", list)
	}
	save(revocation.List{{Name: "bob"}, {Name: "mistake"}})
	earlier := *p
	save(revocation.List{{Name: "bob"}})
	w.newChain()
	w.writeState(Policy{Policy: earlier})
	expect("beside a single backup from before the last change", p.Revocations)
	w.newChain()
	w.writeState(Policy{Skipped: true})
	expect("after a backup without users", p.Revocations)
}
