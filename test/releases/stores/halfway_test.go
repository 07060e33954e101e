//go:build releases

package stores

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/kiloraft/kiloraft/storage/format1"
	"github.com/kiloraft/kiloraft/test/releases/history"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

func TestNoReleaseStartsOnAHalfConvertedStore(t *testing.T) {
	t.Parallel()
	store := filepath.Join(writeReplicas(t, 1, "20"), "20")
	// The manifest is moved out of the store's folder first, and then into it.
	for _, source := range []string{store, filepath.Join(store, "converting")} {
		fs := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpRename && strings.HasPrefix(op.Path, filepath.Join(source, "MANIFEST")) {
				return errorfs.ErrInjected
			}
			return nil
		}))
		if err := format1.Convert(t.Context(), format1.Config{Dir: store, FS: fs}); !errors.Is(err, errorfs.ErrInjected) {
			t.Fatalf("got %v", err)
		}
		startNode(t, releasetest.Binary(t, history.ReleaseF564b88), store).Wait().ExpectRefusal(t, "a newer version")
		startNode(t, releasetest.Binary(t, history.Release6e50a5b), store).Wait().ExpectRefusal(t, "an earlier version")
	}
	startNode(t, today, store).AwaitLog("the store is open")
}
