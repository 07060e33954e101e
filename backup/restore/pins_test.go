package restore

import (
	"slices"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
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
