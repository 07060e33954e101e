package storage

import (
	"bytes"
	"errors"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/encryption"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var oldKey, newKey = encryption.NewKey([32]byte{1}), encryption.NewKey([32]byte{2})

// testKeys encrypt the stores of a test that has called encrypt.
var testKeys encryption.Keys

// encrypt is for tests that are not parallel.
func encrypt(t *testing.T) {
	testKeys = encryption.Keys{oldKey}
	t.Cleanup(func() { testKeys = nil })
}

func repeatEncrypted(t *testing.T, tests ...func(*testing.T)) {
	encrypt(t)
	for _, test := range tests {
		_, name, _ := strings.CutLast(runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name(), ".Test")
		t.Run(name, test)
	}
}

func decrypting(fs vfs.FS) vfs.FS { return encryption.Wrap(fs, testKeys.First()) }

func headerBytes() int { return len(testKeys) * encryption.HeaderBytes }

// headerFieldBytes is the size of an encryption header without its padding.
const headerFieldBytes = 64

// bodyOffset is where the body of an encrypted file begins in storeFiles.
func bodyOffset() int { return len(testKeys) * headerFieldBytes }

func withoutPadding(content []byte) []byte {
	if testKeys == nil || len(content) < encryption.HeaderBytes {
		return content
	}
	return slices.Concat(content[:headerFieldBytes], content[encryption.HeaderBytes:])
}

func withPadding(name string, content []byte) []byte {
	if testKeys == nil || encryption.StaysPlain(name) || len(content) < headerFieldBytes {
		return content
	}
	return slices.Insert(bytes.Clone(content), headerFieldBytes, make([]byte, encryption.HeaderBytes-headerFieldBytes)...)
}

func TestEncryptedStoreAtCrashesAndDamage(t *testing.T) {
	cputest.Long(t)
	repeatEncrypted(t, TestCrashIsNoDamage, TestWALWithZerosAtItsEnd, TestDamagedWALIsRefused, TestEveryBitOfASmallWAL,
		TestDamagedWALIsRefusedWithoutTheFileSynced, TestDamageInAnOlderWALIsRefused, TestStoppedStoreNeedsNoWAL,
		TestDamageToAStoppedStoreIsRefused, TestAcceptLossKeepsTheCommitsBeforeTheDamage, TestAcceptLossOfTheManifestsEnd,
		TestCorruptTableCondemnsTheStore, TestFilesAreCopiedWithoutHardLinks)
}

func TestEncryptedStoreOnAFullOrFailingDisk(t *testing.T) {
	repeatEncrypted(t, TestBallast, TestCompactionsLeaveDiskSpace, TestFailedWALSyncStopsTheEngine,
		TestFailedFlushStopsTheEngine, TestFailedManifestStopsTheEngine, TestFailedImportIsNotFatal)
}

// Without the file SYNCED nothing else would show that the WAL had any content.
func TestCorruptHeaderOfAWALIsDamageAtItsFirstByte(t *testing.T) {
	encrypt(t)
	files, wals := killedWithThreeWALs(t, v2)
	for _, at := range []int{0, 7, 8, 20, headerFieldBytes - 1} {
		requireCutAfter(t, "a flip in the header", files.flipped(wals[2], at, 0), 4)
	}
}

func TestCorruptHeaderOfATableOrBlobFileCondemnsTheStore(t *testing.T) {
	encrypt(t)
	fs := vfs.NewMem()
	e := open(t, Config{FS: fs})
	putKey(t, e, 1, 10_000)
	closeEngine(t, e)
	files := readStoreFiles(t, fs)
	for _, suffix := range []string{".sst", ".blob"} {
		damaged := files.flipped(files.newest(suffix), 20, 0).disk(t)
		var failures collector[error]
		v := open(t, Config{FS: damaged, Fatal: failures.add}).NewView()
		_, _, _, err := v.Get(userKey("k00001"), shard.MaxRevision)
		_ = v.Close() // it repeats the error
		if failed := errors.Join(failures.all()...); err == nil || !errors.Is(failed, ErrDamaged) {
			t.Errorf("%s: the read returns %v, and the engine fails with %v", suffix, err, failed)
		}
		if err := checkCondemned(damaged, "store"); !errors.Is(err, ErrCondemned) {
			t.Errorf("%s: %v", suffix, err)
		}
	}
}
