package force

import (
	"errors"
	"os"
	"testing"

	"github.com/kiloraft/kiloraft/etcd/datadir"
)

func TestTheCopyOfACrashedStoreIsNoLiveCopy(t *testing.T) {
	source, target := t.TempDir(), t.TempDir()
	err := errors.Join(os.WriteFile(source+"/SYNCED", nil, 0o600), os.Link(source+"/SYNCED", source+"/SYNCED.link"),
		os.WriteFile(source+"/SYNCED.point-1", nil, 0o600), copyStore(source, target))
	original, _ := os.Stat(source + "/SYNCED")
	first, _ := os.Stat(target + "/SYNCED")
	second, _ := os.Stat(target + "/SYNCED.link")
	if err != nil || !os.SameFile(first, second) || os.SameFile(first, original) {
		t.Errorf("the two names are not those of one new file: %v", err)
	}
}

func TestACopyWithoutHardLinksHasNoSecondName(t *testing.T) {
	datadir.Link = func(string, string) error { return errors.ErrUnsupported }
	defer func() { datadir.Link = os.Link }()
	source, target := t.TempDir(), t.TempDir()
	err := errors.Join(os.WriteFile(source+"/SYNCED", nil, 0o600), os.Link(source+"/SYNCED", source+"/SYNCED.link"),
		copyStore(source, target))
	if files, _ := os.ReadDir(target); err != nil || len(files) != 1 || files[0].Name() != "SYNCED" {
		t.Errorf("the copy has %v: %v", files, err)
	}
}
