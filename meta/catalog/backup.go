package catalog

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// TextBytesMax bounds each text in the records of backups and restores. A longer one is cut when it is written.
const TextBytesMax = 1 << 10

const backupFormat = 1

// BackupRecord is the record of the continuous backup. A cluster that never had one has the zero value.
//
// Stopping the backup leaves the record with its version. So a process that has missed the stop cannot take the missing
// record for a new cluster's, and no later backup counts through the versions of an earlier one.
type BackupRecord struct {
	Version BackupVersion
	Backup  *Backup // nil: there never was one, or it was stopped
}

// BackupVersion identifies one write of the BackupRecord.
type BackupVersion struct {
	Counter uint64
	// Nonce is random. A recovery or a disk image takes the counter back, and it then passes values that processes still hold.
	Nonce uint64
}

// Backup is a continuous backup. Its times are nanoseconds since 1970.
type Backup struct {
	BackupReport
	// By the clocks of the nodes that wrote the record:
	Began    int64
	Updated  int64
	Advanced int64 // when RestorableAt last changed; while that is 0, when CopiedBytes last grew
}

// BackupReport is what the backup's process says about itself.
type BackupReport struct {
	Owner, Location, Chain string
	Position               shard.Revision // the events up to it are saved; 0: no history is needed
	Restorable             shard.Revision
	RestorableAt           int64 // nanoseconds since 1970 by the process's clock; 0: nothing is restorable
	Trouble                string
	TroubleIsBreak         bool // Trouble says why a chain broke
	Unencrypted            bool // the process has no key; from cluster version 16 on

	Copying                 bool // a full backup
	CopiedBytes, TotalBytes uint64
}

// RestorableTime returns up to when the cluster can be restored, or false if it cannot yet. A process whose clock is ahead
// would put off the alarm, so the time is not later than the arrival of its report.
func (b *Backup) RestorableTime() (time.Time, bool) {
	return time.Unix(0, min(b.RestorableAt, b.Advanced)), b.RestorableAt != 0
}

// backupKey lies among the settings, so that nodes get the record with them (ListSettingsAndBackup). No setting begins with "~".
func backupKey() []byte { return settingKey("~backup") }

// ReadBackup reads the record.
func (c *Catalog) ReadBackup(done func(BackupRecord, error)) {
	readRecord(c, "reading the record of the backup", backupKey(), decodeBackupRecord, done)
}

// UpdateBackup replaces the record by a report if it has the expected version. updated is also true if an earlier call with
// the same arguments has done that. done gets the record as it is afterwards.
func (c *Catalog) UpdateBackup(expected BackupVersion, report BackupReport, now time.Time, done func(record BackupRecord, updated bool, err error)) {
	for _, text := range []*string{&report.Owner, &report.Location, &report.Chain, &report.Trouble} {
		*text = cutText(*text)
	}
	next := BackupVersion{Counter: expected.Counter + 1, Nonce: c.env.Uint64()}
	changeRecord(c, "writing the record of the backup", backupKey(), decodeBackupRecord, func(old BackupRecord) ([]byte, error) {
		if old.Version != expected {
			return nil, nil
		}
		return appendBackupRecord(nil, BackupRecord{Version: next, Backup: succeedBackup(old.Backup, report, now.UnixNano())}), nil
	}, func(record BackupRecord, err error) {
		same := report
		if record.Backup != nil { // the node of an earlier call may have left it out
			same.Unencrypted = record.Backup.Unencrypted
		}
		done(record, record.Version.Counter == next.Counter && record.Backup != nil && record.Backup.BackupReport == same, err)
	})
}

// succeedBackup returns what a report makes of a backup, which may be nil.
func succeedBackup(old *Backup, report BackupReport, now int64) *Backup {
	b := &Backup{BackupReport: report, Began: now, Updated: now, Advanced: now}
	if old != nil {
		b.Began = old.Began
		if old.RestorableAt == report.RestorableAt && (report.RestorableAt != 0 || old.CopiedBytes >= report.CopiedBytes) {
			b.Advanced = old.Advanced
		}
	}
	return b
}

// StopBackup removes the backup from the record. done gets it, or nil if there was none.
func (c *Catalog) StopBackup(done func(stopped *Backup, err error)) {
	var stopped *Backup
	nonce := c.env.Uint64()
	changeRecord(c, "removing the record of the backup", backupKey(), decodeBackupRecord, func(old BackupRecord) ([]byte, error) {
		if old.Backup == nil {
			return nil, nil
		}
		stopped = old.Backup
		return appendBackupRecord(nil, BackupRecord{Version: BackupVersion{Counter: old.Version.Counter + 1, Nonce: nonce}}), nil
	}, func(_ BackupRecord, err error) { done(stopped, err) })
}

// The state in a BackupRecord.
const (
	backupStopped = iota
	backupFollowing
	backupCopying
	backupBroken      = 4 // is added to one of the two before: TroubleIsBreak
	backupUnencrypted = 8 // likewise: Unencrypted
)

func appendBackupRecord(b []byte, record BackupRecord) []byte {
	b = binary.BigEndian.AppendUint64(codec.AppendUvarints(append(b, backupFormat), record.Version.Counter), record.Version.Nonce)
	x := record.Backup
	if x == nil {
		return append(b, backupStopped)
	}
	var flags byte
	if x.TroubleIsBreak {
		flags |= backupBroken
	}
	if x.Unencrypted {
		flags |= backupUnencrypted
	}
	if x.Copying {
		b = codec.AppendUvarints(append(b, backupCopying+flags), x.CopiedBytes, x.TotalBytes)
	} else {
		b = append(b, backupFollowing+flags)
	}
	b = appendTexts(b, x.Owner, x.Location, x.Chain, x.Trouble)
	return appendTimes(codec.AppendUvarints(b, uint64(x.Position), uint64(x.Restorable)), x.RestorableAt, x.Began, x.Updated, x.Advanced)
}

// decodeBackupRecord decodes the record's value, which is empty if there is none.
func decodeBackupRecord(value []byte) (BackupRecord, error) {
	if len(value) == 0 {
		return BackupRecord{}, nil
	}
	r := codec.NewReader(value)
	r.Format(backupFormat)
	record := BackupRecord{Version: BackupVersion{Counter: r.Uvarint(), Nonce: r.Uint64()}}
	state := r.Byte()
	switch phase := state &^ (backupBroken | backupUnencrypted); {
	case state == backupStopped: // nothing follows
	case phase == backupFollowing || phase == backupCopying:
		x := &Backup{Unencrypted: state&backupUnencrypted != 0}
		x.TroubleIsBreak, x.Copying = state&backupBroken != 0, state&backupCopying != 0
		if x.Copying {
			x.CopiedBytes, x.TotalBytes = r.Uvarint(), r.Uvarint()
		}
		readTexts(&r, &x.Owner, &x.Location, &x.Chain, &x.Trouble)
		x.Position, x.Restorable = shard.Revision(r.Uvarint()), shard.Revision(r.Uvarint())
		readTimes(&r, &x.RestorableAt, &x.Began, &x.Updated, &x.Advanced)
		record.Backup = x
	default:
		r.Fail("the state %d", state)
	}
	if err := r.Done(); err != nil {
		return BackupRecord{}, fmt.Errorf("the record of the backup: %w", err)
	}
	return record, nil
}

// cutText returns valid UTF-8 of at most TextBytesMax bytes.
func cutText(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), TextBytesMax)], "")
}

func appendTexts(b []byte, texts ...string) []byte {
	for _, text := range texts {
		b = codec.AppendBytes(b, cutText(text))
	}
	return b
}

func readTexts(r *codec.Reader, texts ...*string) {
	for _, text := range texts {
		if *text = string(r.Bytes()); *text != cutText(*text) {
			r.Fail("a text of %d bytes that is too long, or not UTF-8", len(*text))
		}
	}
}

// appendTimes appends nanoseconds since 1970. Earlier times become 0.
func appendTimes(b []byte, times ...int64) []byte {
	for _, t := range times {
		b = codec.AppendUvarints(b, uint64(max(t, 0)))
	}
	return b
}

func readTimes(r *codec.Reader, times ...*int64) {
	for _, t := range times {
		nanoseconds := r.Uvarint()
		if nanoseconds > math.MaxInt64 {
			r.Fail("the time %d", nanoseconds)
		}
		*t = int64(nanoseconds)
	}
}
