package backup

import (
	"strings"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestLostFilesBreakTheChain(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	h.write(20)
	h.start(func(cfg *Config) { cfg.Tuning.ListInterval = 50 * time.Millisecond })
	for _, folder := range []string{"/full/", "/events/", "/state/policy", "/"} {
		old := h.awaitRestorable()
		h.write(10)
		h.awaitRestorable()
		for _, name := range h.files.Names(old.Chain + folder) {
			h.files.Remove(name)
		}
		b := h.awaitRecord("the loss of "+folder+" is noticed", func(b *pb.Backup) bool {
			return b.Chain != old.Chain && strings.Contains(b.Trouble, "were deleted")
		})
		if b.Chain == "" && b.RestorableRevision != 0 {
			t.Errorf("without %s the record is {%v}", folder, b)
		}
		want := h.read(0)
		h.expect(h.awaitRestorable().Chain, want)
	}
}

// A bucket without the first file still accepts new ones.
func TestNothingIsRestorableWithoutTheRepository(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	h.start(func(cfg *Config) { cfg.Tuning.ListInterval = 50 * time.Millisecond })
	old := h.awaitRestorable()
	first := must(h.files.Get(h.ctx, "repository"))
	h.files.Remove("repository")
	h.awaitRecord("the loss is reported", func(b *pb.Backup) bool {
		return b.RestorableUnixNanos == 0 && strings.Contains(b.Trouble, "cannot find the repository")
	})
	h.check(h.files.Put(h.ctx, "repository", first))
	if b := h.awaitRestorable(); b.Chain != old.Chain {
		t.Errorf("after chain %s the record is {%v}", old.Chain, b)
	}
}
