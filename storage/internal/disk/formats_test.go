package disk

import (
	"bytes"
	"errors"
	"flag"
	"testing"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

var sampleSyncedLengths = SyncedLengths{LogLength{7, 300}, []LogLength{{8, 1 << 33}, {12, 0}}}

func TestFormatOfTheFileSynced(t *testing.T) {
	s := goldentest.NewSamples(t, "v3_synced_file", *update)
	s.Text("name", "%s", SyncedFileName)
	s.Text("WALs at most", "%d", syncedWALsMax)
	s.Bytes("a manifest and two WALs", AppendSyncedLengths(nil, sampleSyncedLengths))
	s.Check()
}

func FuzzSyncedLengths(f *testing.F) {
	f.Add(AppendSyncedLengths(nil, sampleSyncedLengths))
	f.Add(AppendSyncedLengths(nil, SyncedLengths{WALs: make([]LogLength, syncedWALsMax)}))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := decodeSyncedLengths(b)
		if (err != nil && !errors.Is(err, codec.ErrMalformed)) || (err == nil && !bytes.Equal(b, AppendSyncedLengths(nil, s))) {
			t.Fatalf("%x is read as %+v, %v", b, s, err)
		}
	})
}

func FuzzScanWAL(f *testing.F) {
	f.Add([]byte{6: walShortTypes, 7: 2, 10: 0})
	f.Add([]byte{4: 0xff, 5: 0xff, 6: walTypes, 7: 1, 30: 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		if scan, err := scanWAL(bytes.NewReader(b), 1); err != nil || scan.intact > uint64(len(b)) {
			t.Errorf("%+v of %d bytes, %v", scan, len(b), err)
		}
	})
}
