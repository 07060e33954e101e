package cluster

import (
	"time"

	"github.com/kiloraft/kiloraft/api/describe/backupstatus"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// backupRecord is the continuous backup as JSON.
type backupRecord struct {
	Configured bool   `json:"configured"` // false: there is none, and the other fields are empty
	Location   string `json:"location"`
	Owner      string `json:"owner"`
	Chain      string `json:"chain"`
	// RestorableTime and AgeSeconds are null while nothing is restorable.
	RestorableRevision uint64          `json:"restorable_revision"`
	RestorableTime     *time.Time      `json:"restorable_time"`
	AgeSeconds         *float64        `json:"age_seconds"`
	Alarm              bool            `json:"alarm"` // the status's problems have the cause
	Trouble            string          `json:"trouble"`
	FullCopy           *progressRecord `json:"full_copy"` // null if none runs
}

type progressRecord struct {
	BytesDone  uint64 `json:"bytes_done"`
	BytesTotal uint64 `json:"bytes_total"`
}

// restoreRecord is a restore of everything, or an import, as JSON.
type restoreRecord struct {
	Source  string `json:"source"`
	Phase   string `json:"phase"`
	Step    string `json:"step"`
	Command string `json:"command"` // that resumes it
	progressRecord
	UpdatedTime time.Time `json:"updated_time"`
}

// prefixRestoreRecord is an unfinished restore of a prefix as JSON.
type prefixRestoreRecord struct {
	Prefix      string    `json:"prefix"`
	Source      string    `json:"source"`
	Command     string    `json:"command"` // that completes it
	KeysDone    uint64    `json:"keys_done"`
	UpdatedTime time.Time `json:"updated_time"`
}

func newBackupRecord(s *kiloraftpb.BackupStatus) *backupRecord {
	if s == nil {
		return nil
	}
	b := s.GetBackup()
	r := &backupRecord{Configured: b != nil, Location: b.GetLocation(), Owner: b.GetOwner(), Chain: b.GetChain(),
		RestorableRevision: b.GetRestorableRevision(), Alarm: backupstatus.Alarm(s) != nil, Trouble: b.GetTrouble()}
	if at := b.GetRestorableUnixNanos(); at != 0 {
		r.RestorableTime, r.AgeSeconds = new(time.Unix(0, at).UTC()), new(s.GetAgeSeconds())
	}
	if c := b.GetCopy(); c != nil {
		r.FullCopy = &progressRecord{BytesDone: c.GetBytesDone(), BytesTotal: c.GetBytesTotal()}
	}
	return r
}

func newRestoreRecord(r *kiloraftpb.Restore) *restoreRecord {
	if r == nil {
		return nil
	}
	p := r.GetProgress()
	return &restoreRecord{Source: r.GetDescription(), Phase: r.GetPhase(), Step: p.GetStep(), Command: r.GetCommand(),
		progressRecord: progressRecord{BytesDone: p.GetBytesDone(), BytesTotal: p.GetBytesTotal()}, UpdatedTime: time.Unix(0, r.GetUpdatedUnixNanos()).UTC()}
}

func newPrefixRestoreRecord(p *kiloraftpb.PrefixRestore) prefixRestoreRecord {
	return prefixRestoreRecord{Prefix: shard.FormatUserKey(p.GetTarget()), Source: p.GetDescription(), Command: p.GetCommand(),
		KeysDone: p.GetKeysDone(), UpdatedTime: time.Unix(0, p.GetUpdatedUnixNanos()).UTC()}
}
