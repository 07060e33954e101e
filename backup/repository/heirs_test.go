package repository

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
)

var (
	heirCluster  = shard.ClusterID{0xaa, 1}
	drillCluster = shard.ClusterID{0xbb, 2}
	newCluster   = shard.ClusterID{0xcc, 3}
)

// restored returns the world of a cluster that was restored from w, a minute later, and has a full backup there.
func (w *world) restored(cluster shard.ClusterID) *world {
	heir := &world{t: w.t, files: w.files, revision: w.revision + 1000, now: w.now.Add(time.Minute)}
	heir.repository = must(Inherit(w.t.Context(), w.files, w.repository.key, cluster, Origin{Founder: testCluster}))
	heir.newChain()
	heir.fullBackup("a=restored")
	return heir
}

// expectChoice fails the test unless a restore into a cluster takes the chain of want. nil: it asks which one.
func (w *world) expectChoice(what string, goal Goal, target shard.ClusterID, want *world) {
	w.t.Helper()
	ctx := w.t.Context()
	plan, err := must(Open(ctx, w.skimmed(), w.repository.key)).Plan(ctx, goal, target)
	_, asks := errors.AsType[*HistoriesError](err)
	switch {
	case want == nil && asks:
	case want == nil, err != nil, plan.Chain != want.writer.Chain():
		w.t.Errorf("%s: %+v, %v", what, plan, err)
	}
}

func TestOnlyARestoredClusterInherits(t *testing.T) {
	w := newWorld(t, nil)
	w.fullBackup("a=1")
	files := w.files.Names("")
	for _, identity := range []string{"", "etcd 1 2", "backup x y", "backup " + drillCluster.String() + " 1 2"} {
		_, err := Inherit(t.Context(), w.files, nil, newCluster, ParseOrigin(identity))
		wantError(t, err, ErrForeign)
	}
	if !slices.Equal(w.files.Names(""), files) {
		t.Error("a refused cluster has written a file")
	}
	w.restored(heirCluster)
	must(Inherit(t.Context(), w.files, nil, heirCluster, Origin{}))
	must(Inherit(t.Context(), w.files, nil, clusterid.Fork(testCluster, 0xdd<<56), Origin{}))
	must(Inherit(t.Context(), w.files, nil, newCluster, Origin{Founder: heirCluster})) // from the heir's other location
	if report := w.verify(); len(report.Notes)+len(report.Problems) > 0 {
		t.Errorf("%+v", report)
	}
}

func TestNoClusterExpiresTheChainsOfAnother(t *testing.T) {
	original := newWorld(t, nil)
	original.fullBackup("a=1")
	heir := original.restored(heirCluster)
	for _, pair := range [][2]*world{{heir, original}, {original, heir}} {
		w, other := pair[0], string(pair[1].writer.Chain())
		files := w.files.Names(other)
		w.now = pair[1].now.Add(24 * time.Hour)
		for range 3 {
			w.newChain()
			w.fullBackup("a=later")
			w.now = w.now.Add(time.Hour)
		}
		expired := must(w.repository.Expire(t.Context(), ExpireOptions{Chain: w.writer.Chain(), Keep: time.Second, Now: w.now}))
		if expired.Chains == 0 || !slices.Equal(w.files.Names(other), files) {
			t.Errorf("%+v; the other cluster had %v, and has %v", expired, files, w.files.Names(other))
		}
	}
}

func TestChoiceOfAHistory(t *testing.T) {
	original := newWorld(t, testKey)
	original.fullBackup("a=1")
	original.newChain()
	original.fullBackup("a=2")
	original.expectChoice("one cluster with several chains", Goal{}, newCluster, original)

	early := Goal{Time: original.now}
	heir := original.restored(heirCluster)
	original.expectChoice("after a disaster or a drill", Goal{}, newCluster, nil)
	original.expectChoice("a time that only the heir has", Goal{Time: heir.now}, newCluster, nil)
	original.expectChoice("a time before the heir", early, newCluster, original)
	original.expectChoice("that time into the heir", early, heirCluster, original)
	original.expectChoice("a revision of the original", Goal{Revision: original.revision}, heirCluster, original)
	original.expectChoice("a revision of the heir", Goal{Revision: heir.revision}, newCluster, heir)
	original.expectChoice("into the original", Goal{}, testCluster, original)

	note := original.files.Names(heirsFolder)[0]
	original.files.Flip(note, 30)
	original.expectChoice("with a damaged file of the heir", early, newCluster, nil)
	original.files.Flip(note, 30)

	drill := original.restored(drillCluster) // it has the heir's revisions
	original.expectChoice("a revision of two", Goal{Revision: heir.revision}, newCluster, nil)
	original.expectChoice("that revision into one of them", Goal{Revision: heir.revision}, heirCluster, heir)
	drill.step("a=test")
	original.expectChoice("into the heir", Goal{}, heirCluster, heir)
	original.expectChoice("into the drill", Goal{}, drillCluster, drill)
	original.expectChoice("by its chain", Goal{Chain: heir.writer.Chain()}, newCluster, heir)
	survey := must(must(Open(t.Context(), original.files, testKey)).Survey(t.Context()))
	_, err := survey.PlanFor(t.Context(), Goal{Time: drill.now}, heirCluster)
	wantError(t, err, ErrOutsideWindows)
	if plan := must(survey.PlanFor(t.Context(), Goal{}, heirCluster)); plan.HighestRevision != drill.revision {
		t.Errorf("the highest revision is %d, and the drill has reached %d", plan.HighestRevision, drill.revision)
	}
	_, err = survey.PlanFor(t.Context(), Goal{}, newCluster)
	ambiguous, _ := errors.AsType[*HistoriesError](err)
	if ambiguous == nil || !slices.EqualFunc(ambiguous.Choices, []*world{original, heir, drill},
		func(c HistoryChoice, w *world) bool { return c.Chain == w.writer.Chain() }) {
		t.Errorf("the choices are %#v", err)
	}

	for _, w := range []*world{heir, drill} {
		for _, name := range w.names(string(w.writer.Chain())) {
			w.files.Remove(name)
		}
	}
	original.expectChoice("without the other chains", Goal{}, newCluster, original)
}

func TestADamagedHistoryDoesNotYieldToADrill(t *testing.T) {
	original := newWorld(t, nil)
	original.fullBackup("a=1")
	manifest := original.names("manifest")[0]
	original.restored(drillCluster)
	original.files.Remove(manifest)
	original.expectChoice("without production's manifest", Goal{}, newCluster, nil)
}

func TestAChainNamesItsWholeHistory(t *testing.T) {
	original := newWorld(t, nil)
	original.fullBackup("a=1")
	heir := original.restored(heirCluster)
	for _, w := range []*world{original, heir} {
		named, revision, monday := w.writer.Chain(), w.revision, *w
		for range 4 {
			w.now = w.now.Add(24 * time.Hour)
			w.newChain()
			w.fullBackup("a=later")
		}
		w.expectChoice("the newest", Goal{History: named}, heirCluster, w)
		w.expectChoice("a later revision", Goal{History: named, Revision: w.revision}, newCluster, w)
		w.expectChoice("a later time", Goal{History: named, Time: w.now}, newCluster, w)
		w.expectChoice("an earlier revision", Goal{History: w.writer.Chain(), Revision: revision}, newCluster, &monday)

		last := *w
		w.now = w.now.Add(24 * time.Hour)
		w.newChain()
		w.fullBackup()
		shared := Goal{History: last.writer.Chain(), Revision: w.revision}
		w.expectChoice("a revision of two chains", shared, newCluster, &last)

		mistyped := named[:len(named)-8] + "00000000"
		_, err := original.survey().PlanFor(t.Context(), Goal{History: mistyped}, newCluster)
		wantError(t, err, ErrOutsideWindows, "no chain")
		for _, name := range w.files.Names(string(named)) {
			w.files.Remove(name)
		}
		w.expectChoice("after its expiry", Goal{History: named}, newCluster, w)
	}
	for _, unknown := range []ChainID{"monday", "000099-20200301T120000Z-00000000"} {
		_, err := original.repository.Plan(t.Context(), Goal{History: unknown}, newCluster)
		wantError(t, err, ErrOutsideWindows, "no chain")
	}
}
