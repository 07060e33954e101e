package restore

import (
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestARestoreListsThePinsThatItDrops(t *testing.T) {
	t.Parallel()
	ctx, source, target := t.Context(), newSite(t, clustertest.Config{}), newSite(t, clustertest.Config{})
	pin := func(s *site, prefix string) {
		must(s.admin.SetPin(ctx, &pb.SetPinRequest{Pin: &pb.Pin{Prefix: []byte(prefix), Nodes: []uint64{1}}}))
	}
	source.fill("a/", 5)
	pin(source, "a/")
	pin(source, "both/")
	pin(target, "both/")
	source.backUpOnce()

	var warnings []string
	cfg := target.from(source.files, repository.Goal{})
	cfg.Warn = func(text string) { warnings = append(warnings, text) }
	result := must(Everything(ctx, cfg, EverythingOptions{}))
	const want = "warning: the pin of prefix \"a/\" is not restored; to set it, check the nodes and run " +
		"`kiloraft placement pin --prefix a/ --nodes 1`"
	if len(result.DroppedPins) != 1 || !slices.Contains(warnings, want) {
		t.Errorf("%v are dropped, with the warnings %q", result.DroppedPins, warnings)
	}
	if kept := must(target.info.ListPins(ctx, &pb.ListPinsRequest{})).Pins; len(kept) != 1 {
		t.Errorf("the cluster has the pins %v", kept)
	}
	target.expectKeys(source.scan("", 0))
}

func (s *site) pinToEU(prefix string) {
	pin := &pb.Pin{Prefix: []byte(prefix), Locality: "region=eu"}
	must(s.admin.SetPin(s.t.Context(), &pb.SetPinRequest{Pin: pin}))
}

func pinsText(set *pins.Set) string {
	var texts []string
	for _, pin := range set.All() {
		texts = append(texts, pin.Prefix+":"+string(pin.Locality))
	}
	return strings.Join(texts, " ")
}

func (s *site) expectPins(want string) {
	s.t.Helper()
	if got := pinsText(must(pins.FromResponse(s.info.ListPins(s.t.Context(), &pb.ListPinsRequest{})))); got != want {
		s.t.Errorf("the cluster has the pins %q, want %q", got, want)
	}
}

func TestPinsFollowTheWrittenKeys(t *testing.T) {
	present := must(pins.NewSet(&pins.Pin{Prefix: "a/", Locality: "r=now"}))
	saved := must(pins.NewSet(&pins.Pin{Prefix: "a/", Locality: "r=before"}, &pins.Pin{Prefix: "a/b/", Locality: "r=b"},
		&pins.Pin{Prefix: "c/", Locality: "r=c"}))
	for names, want := range map[[2]string]string{
		{"", ""}:         "a/:r=now a/b/:r=b c/:r=c",
		{"a/", "a/"}:     "a/:r=now a/b/:r=b",
		{"a", "x"}:       "x/:r=now x/b/:r=b",
		{"a/x/", "old/"}: "old/:r=now",
		{"a/b/c", "x"}:   "x:r=b",
		{"d/", "a/"}:     "",
	} {
		if got := pinsText(must(writtenPins(present, saved, names[0], names[1]))); got != want {
			t.Errorf("%q: %q, want %q", names, got, want)
		}
	}
}

func TestKeysOfAPinByNodesStayInTheLocalityAroundIt(t *testing.T) {
	hot := &pins.Pin{Prefix: "eu/hot/", Nodes: []shard.NodeID{1, 2, 3}}
	saved := must(pins.NewSet(&pins.Pin{Prefix: "eu/", Locality: "r=eu"}, hot))
	for _, c := range []struct {
		name         string
		present      *pins.Set
		target, want string
	}{
		{"another cluster", nil, "eu/hot/", "eu/hot/:r=eu"},
		{"another name", saved, "old/", "old/:r=eu"},
		{"in place", saved, "eu/hot/", "eu/hot/:"},
	} {
		if got := pinsText(must(writtenPins(c.present, saved, "eu/hot/", c.target))); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestRestoresRefuseAClusterWithoutThePinnedLocality(t *testing.T) {
	t.Parallel()
	ctx, source, target := t.Context(), newSite(t, clustertest.InRegions("eu")), newSite(t, clustertest.InRegions("us"))
	source.startBackup()
	source.pinToEU("eu/")
	source.put("eu/1", "v")
	source.put("other", "v")
	source.awaitBackup()

	cfg := target.from(source.files, repository.Goal{})
	refused := func(_ any, err error) {
		t.Helper()
		if !errors.Is(err, bulkload.ErrPins) || len(target.scan("eu/", 0))+len(target.scan("x/", 0)) > 0 {
			t.Fatalf("got %v, and the keys %v", err, target.scan("", 0))
		}
	}
	refused(Everything(ctx, cfg, EverythingOptions{}))
	refused(Prefix(ctx, cfg, PrefixOptions{Prefix: []byte("eu/"), As: []byte("x/")}))
	must(Prefix(ctx, cfg, PrefixOptions{Prefix: []byte("other")}))
	refused(Replace(ctx, cfg, ReplaceOptions{Auth: target.auth}))
	cfg.SkipPins = true
	if r := must(Replace(ctx, cfg, ReplaceOptions{Auth: target.auth})); r.Written != 1 || len(r.DroppedPins) != 1 {
		t.Errorf("without the pins: %+v", r)
	}
	target.expectPins("")
}

func TestNoRestoreWritesAPinnedKeyOutsideItsLocality(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, source := t.Context(), newSite(t, clustertest.InRegions("eu"))
	pinned := rand.Text()
	source.pinToEU("eu/")
	source.put("eu/1", pinned)
	source.put("free", "v")
	source.backUpOnce()

	// The first shard begins with replicas in both regions.
	target := newSite(t, clustertest.InRegions("us", "eu", "eu", "eu"))
	cfg := target.from(source.files, repository.Goal{})
	must(Everything(ctx, cfg, EverythingOptions{}))
	target.expectKeys(source.scan("", 0))
	must(Prefix(ctx, cfg, PrefixOptions{Prefix: []byte("eu/"), As: []byte("old/")}))
	target.expectPins("eu/:region=eu old/:region=eu")

	// This one has been used, so it is restored by puts.
	used := newSite(t, clustertest.InRegions("us", "eu", "eu", "eu"))
	used.put("k", "v")
	must(Replace(ctx, used.from(source.files, repository.Goal{}), ReplaceOptions{Auth: used.auth}))
	for _, s := range []*site{target, used} {
		s.Stop()
		if s.HasStored(0, []byte(pinned)) || !s.HasStored(1, []byte(pinned)) {
			t.Error("the pinned value must be stored in eu, and only there")
		}
	}
}
