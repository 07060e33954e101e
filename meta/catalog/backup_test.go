package catalog

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func (h *fixture) updateBackup(t *testing.T, expected BackupVersion, report BackupReport, second int64) (record BackupRecord, updated bool) {
	t.Helper()
	h.wait(func(done func()) {
		h.UpdateBackup(expected, report, time.Unix(second, 0), func(r BackupRecord, u bool, err error) {
			if record, updated = r, u; err != nil {
				t.Error(err)
			}
			done()
		})
	})
	return record, updated
}

func TestStaleOwnerCannotWriteTheBackup(t *testing.T) {
	h := newFixture(t)
	write := func(expected BackupVersion, owner string, want bool) BackupVersion {
		t.Helper()
		record, updated := h.updateBackup(t, expected, BackupReport{Owner: owner}, 1)
		if updated != want {
			t.Fatalf("%s from %v: updated is %v, the record %+v", owner, expected, updated, record)
		}
		return record.Version
	}
	first := write(BackupVersion{}, "a", true)
	write(BackupVersion{}, "a", true) // the answer was lost
	write(BackupVersion{}, "b", false)
	second := write(first, "b", true)
	write(first, "a", false)

	for _, want := range []bool{true, false} {
		if stopped, err := await(h, h.StopBackup); err != nil || (stopped != nil) != want {
			t.Fatal(stopped, err)
		}
	}
	write(BackupVersion{}, "a", false)
	if stopped := write(second, "b", false); stopped.Counter != 3 {
		t.Errorf("the stop has left %v", stopped)
	}

	// A recovery takes the record back, and its counter passes that of the earlier owner again.
	h.kv.Put(backupKey(), appendBackupRecord(nil, BackupRecord{Version: first, Backup: &Backup{}}))
	write(first, "c", true)
	write(second, "b", false)
}

func TestOnlyProgressRenewsTheBackup(t *testing.T) {
	h, version := newFixture(t), BackupVersion{}
	future := time.Unix(1000, 0).UnixNano()
	for i, step := range []struct {
		report   BackupReport
		advanced int64
	}{
		{BackupReport{Copying: true}, 1},
		{BackupReport{Copying: true, CopiedBytes: 5}, 2},
		{BackupReport{Copying: true, CopiedBytes: 5, Trouble: strings.Repeat("ä", TextBytesMax)[1:]}, 2},
		{BackupReport{RestorableAt: future}, 4},
		{BackupReport{RestorableAt: future, Copying: true, CopiedBytes: 9}, 4},
	} {
		record, updated := h.updateBackup(t, version, step.report, int64(i+1))
		version = record.Version
		at, restorable := record.Backup.RestorableTime()
		if want := time.Unix(step.advanced, 0); !updated || record.Backup.Advanced != want.UnixNano() || restorable && !at.Equal(want) {
			t.Errorf("report %d: %+v, restorable up to %v", i, record.Backup, at)
		}
	}
}

func TestPrefixRestoresAreBounded(t *testing.T) {
	h := newFixture(t)
	put := func(target string, second int64) ([]PrefixRestore, error) {
		return await(h, func(done func([]PrefixRestore, error)) {
			h.PutPrefixRestore(PrefixRestore{Target: []byte(target)}, time.Unix(0, second), done)
		})
	}
	for i := range prefixRestoresMax {
		if _, err := put(fmt.Sprint(99-i), 1); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := put("", 2); !errors.As(err, new(*shard.InvalidError)) {
		t.Errorf("one too many: %v", err)
	}
	if all, err := put("99", 2); err != nil || len(all) != prefixRestoresMax || all[len(all)-1].Began != 1 || all[len(all)-1].Updated != 2 {
		t.Errorf("%+v, %v", all, err)
	}
	removed, err := await(h, func(done func([]PrefixRestore, error)) {
		h.RemovePrefixRestores(func(target []byte) bool { return string(target) == "90" }, done)
	})
	if left, _ := await(h, h.ListPrefixRestores); err != nil || len(removed) != 1 || string(removed[0].Target) != "90" || len(left) != prefixRestoresMax-1 {
		t.Errorf("%+v, %v; %d are left", removed, err, len(left))
	}
}

var (
	sampleBackup = BackupRecord{Version: BackupVersion{Counter: 300, Nonce: 0x0102030405060708}, Backup: &Backup{
		BackupReport: BackupReport{Owner: "host:7", Location: "s3://b/p", Chain: "c1", Position: 900, Restorable: 899, RestorableAt: 1.8e18, Trouble: "full", Copying: true, CopiedBytes: 5, TotalBytes: 500},
		Began:        1.7e18, Updated: 1.8e18 + 2, Advanced: 1.8e18 + 1}}
	sampleRestore = RestoreRecord{Phase: RestoreLoading, Restore: shard.Restore{ID: 0x0807060504030201, Threshold: 1e9}, Identity: "i", Description: "d", Command: "c", Refusal: "r",
		Progress: RestoreProgress{StepNumber: 2, Step: "keys", AcknowledgedKey: []byte("k"), BytesDone: 5, BytesTotal: 500, KeysDone: 3}, Began: 1.7e18, Updated: 1.8e18}
	samplePrefixRestores = []PrefixRestore{{Target: []byte("a/"), Identity: "i", Description: "d", Command: "c", KeysDone: 300, Began: 1.7e18, Updated: 1.8e18}, {Target: []byte("b")}}
)

func TestFormatOfBackupRecords(t *testing.T) {
	s := goldentest.NewSamples(t, "v6_records_of_backup_and_restore", *update)
	expect := func(got, want any, err error) {
		t.Helper()
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("decoded %+v, %v; want %+v", got, err, want)
		}
	}
	s.Bytes("key of the backup", backupKey())
	for i, want := range []BackupRecord{sampleBackup, {Version: sampleBackup.Version, Backup: &Backup{}}, {Version: sampleBackup.Version}} {
		got, err := decodeBackupRecord(s.Bytes([]string{"copying", "following", "stopped"}[i], appendBackupRecord(nil, want)))
		expect(got, want, err)
	}
	s.Bytes("key of the restore", RestoreKey())
	for want := (RestoreRecord{}); want.Phase <= RestoreFinished; want.Phase++ {
		got, err := DecodeRestoreRecord(s.Bytes("phase "+want.Phase.String(), AppendRestoreRecord(nil, &want)))
		expect(got, want, err)
	}
	restore, err := DecodeRestoreRecord(s.Bytes("restore", AppendRestoreRecord(nil, &sampleRestore)))
	expect(restore, sampleRestore, err)
	s.Bytes("key of the restores of prefixes", prefixRestoresKey())
	prefixes, err := decodePrefixRestores(s.Bytes("restores of prefixes", appendPrefixRestores(nil, samplePrefixRestores)))
	expect(prefixes, samplePrefixRestores, err)
	s.Check()
}

func TestFormatOfBrokenBackup(t *testing.T) {
	s := goldentest.NewSamples(t, "v8_record_of_broken_backup", *update)
	for i, name := range []string{"following", "copying"} {
		want := BackupRecord{Backup: &Backup{BackupReport: BackupReport{Trouble: "t", TroubleIsBreak: true, Copying: i == 1}}}
		if got, err := decodeBackupRecord(s.Bytes(name, appendBackupRecord(nil, want))); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("decoded %+v, %v; want %+v", got, err, want)
		}
	}
	s.Check()
}

func TestFormatOfUnencryptedBackup(t *testing.T) {
	s := goldentest.NewSamples(t, "v16_record_of_unencrypted_backup", *update)
	for i, name := range []string{"following", "copying after a break"} {
		want := BackupRecord{Backup: &Backup{Unencrypted: true, Copying: i == 1, TroubleIsBreak: i == 1}}
		if got, err := decodeBackupRecord(s.Bytes(name, appendBackupRecord(nil, want))); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("decoded %+v, %v; want %+v", got, err, want)
		}
	}
	s.Check()
}

func TestAcceptedBackupRecords(t *testing.T) {
	l := goldentest.NewList(t, "records_of_backup_and_restore", *update)
	backup, restore, prefixes := appendBackupRecord(nil, sampleBackup), AppendRestoreRecord(nil, &sampleRestore), appendPrefixRestores(nil, samplePrefixRestores)
	l.Values("format of the backup", backup, 0, goldentest.ErrorOf(decodeBackupRecord))
	l.Extension("backup", backup, goldentest.ErrorOf(decodeBackupRecord))
	l.Values("format of the restore", restore, 0, goldentest.ErrorOf(DecodeRestoreRecord))
	l.Values("phase of the restore", restore, 1, goldentest.ErrorOf(DecodeRestoreRecord))
	l.Extension("restore", restore, goldentest.ErrorOf(DecodeRestoreRecord))
	l.Values("format of the restores of prefixes", prefixes, 0, goldentest.ErrorOf(decodePrefixRestores))
	l.Extension("restores of prefixes", prefixes, goldentest.ErrorOf(decodePrefixRestores))
	l.Check()
}

// checkRoundTrip encodes what a decoder accepts, and decodes it again.
func checkRoundTrip[T any](t *testing.T, b []byte, decode func([]byte) (T, error), encode func([]byte, T) []byte) {
	if record, err := decode(b); err == nil {
		if again, err := decode(encode(nil, record)); err != nil || !reflect.DeepEqual(again, record) {
			t.Errorf("%+v becomes %+v, %v", record, again, err)
		}
	}
}

func FuzzDecodeBackupRecords(f *testing.F) {
	f.Add(appendBackupRecord(nil, sampleBackup))
	f.Add(AppendRestoreRecord(nil, &sampleRestore))
	f.Add(appendPrefixRestores(nil, samplePrefixRestores))
	f.Fuzz(func(t *testing.T, b []byte) {
		checkRoundTrip(t, b, decodeBackupRecord, appendBackupRecord)
		checkRoundTrip(t, b, DecodeRestoreRecord, func(b []byte, r RestoreRecord) []byte { return AppendRestoreRecord(b, &r) })
		checkRoundTrip(t, b, decodePrefixRestores, appendPrefixRestores)
	})
}
