//go:build unix

package storage

import (
	"os"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestEncryptedStoreIsCopiedAndCleanedUp(t *testing.T) {
	cputest.Long(t)
	repeatEncrypted(t, TestLiveCopyOpensWholeOrNotAtAll, TestCopyOfACrashedStoreIsJudgedLikeTheOriginal,
		TestStoreOutlivesAJobThatCleansUpLogFiles,
		TestManifestIsSavedBesideAFileThatHasItsName, TestStoreIsPrivate)
}

func TestEmptiedManifestIsNoticedInAnEncryptedStore(t *testing.T) {
	encrypt(t)
	s := newCleanedStore(t, false)
	if name := s.fs.EmptiedManifest(); name != "" {
		t.Fatalf("%s is sound", name)
	}
	s.each("MANIFEST-*", func(path string) error { return os.Truncate(path, 0) })
	mustFlush(t, s.Engine)
	if s.fs.EmptiedManifest() == "" {
		t.Error("the loss is not noticed after a write to the manifest")
	}
}
