package catalog

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// RestorePhase says how far a restore of everything has come.
//
//	none ─► beginning ─► loading ─► ending ─► finished
//	  ▲         │
//	  └───── refused
//
// Each change is recorded before shards are told of it, except that to "finished" and that to "none".
type RestorePhase byte

const (
	RestoreNone      RestorePhase = iota // the record has nothing else
	RestoreBeginning                     // shards are being made restoring; one may turn out to be used
	RestoreRefused                       // the cluster is used, and the shards that have begun are being released
	RestoreLoading                       // all shards are restoring, and the restoring process fills them
	RestoreEnding                        // everything is written, and shards are being told to serve
	RestoreFinished
)

func (p RestorePhase) String() string {
	return [...]string{"none", "beginning", "refused", "loading", "ending", "finished"}[p]
}

// Running reports whether shards may be restoring.
func (p RestorePhase) Running() bool { return p != RestoreNone && p != RestoreFinished }

// Transient reports whether nodes can end the phase without the restoring process.
func (p RestorePhase) Transient() bool { return p.Running() && p != RestoreLoading }

// RestoreRecord is the record of a restore of everything, or of an import. Its times are nanoseconds since 1970.
type RestoreRecord struct {
	Phase RestorePhase
	shard.Restore
	Identity    string // of what is restored
	Description string // the same for people
	Command     string // that resumes it
	Refusal     string // from RestoreRefused on: what the cluster has
	Progress    RestoreProgress

	Began, Updated int64
}

// RestoreProgress is what the restoring process needs to resume, and what people are shown.
type RestoreProgress struct {
	StepNumber                      uint32
	Step                            string
	AcknowledgedKey                 []byte // a user key, or one and a further byte
	BytesDone, BytesTotal, KeysDone uint64
}

// Compare orders the reports of a restore by how far it had come.
func (p *RestoreProgress) Compare(other *RestoreProgress) int {
	return cmp.Or(cmp.Compare(p.StepNumber, other.StepNumber), bytes.Compare(p.AcknowledgedKey, other.AcknowledgedKey))
}

const (
	restoreFormat = 1
	// AcknowledgedKeyBytesMax allows for the successor of the longest key.
	AcknowledgedKeyBytesMax = shard.KeyBytesMax + 1
)

// RestoreKey returns the key of the RestoreRecord. It lies among the settings, like backupKey.
func RestoreKey() []byte { return settingKey("~restore") }

// ReadRestore reads the record.
func (c *Catalog) ReadRestore(done func(RestoreRecord, error)) {
	readRecord(c, "reading the record of the restore", RestoreKey(), DecodeRestoreRecord, done)
}

// ChangeRestore changes the record, and passes to done what it wrote or left. edit changes its argument, or returns an error,
// which done gets as it is. It runs again after a lost race or a lost answer, so it may find its own change.
func (c *Catalog) ChangeRestore(edit func(*RestoreRecord) error, done func(RestoreRecord, error)) {
	changeRecord(c, "writing the record of the restore", RestoreKey(), DecodeRestoreRecord, func(record RestoreRecord) ([]byte, error) {
		before := AppendRestoreRecord(nil, &record)
		if err := edit(&record); err != nil {
			return nil, err
		}
		if after := AppendRestoreRecord(nil, &record); !bytes.Equal(before, after) {
			return after, nil
		}
		return nil, nil
	}, done)
}

// AppendRestoreRecord appends the record's value.
func AppendRestoreRecord(b []byte, x *RestoreRecord) []byte {
	p := &x.Progress
	b = binary.BigEndian.AppendUint64(append(b, restoreFormat, byte(x.Phase)), uint64(x.ID))
	b = codec.AppendUvarints(b, uint64(x.Threshold), uint64(p.StepNumber), p.BytesDone, p.BytesTotal, p.KeysDone)
	b = codec.AppendBytes(appendTexts(b, x.Identity, x.Description, x.Command, x.Refusal, p.Step), p.AcknowledgedKey)
	return appendTimes(b, x.Began, x.Updated)
}

// DecodeRestoreRecord decodes the record's value, which is empty if there is none. The record refers to it.
func DecodeRestoreRecord(value []byte) (RestoreRecord, error) {
	if len(value) == 0 {
		return RestoreRecord{}, nil
	}
	r := codec.NewReader(value)
	r.Format(restoreFormat)
	x := RestoreRecord{Phase: RestorePhase(r.Byte())}
	p := &x.Progress
	x.ID, x.Threshold = shard.RestoreID(r.Uint64()), shard.Revision(r.Uvarint())
	step := r.Uvarint()
	p.StepNumber, p.BytesDone, p.BytesTotal, p.KeysDone = uint32(step), r.Uvarint(), r.Uvarint(), r.Uvarint()
	readTexts(&r, &x.Identity, &x.Description, &x.Command, &x.Refusal, &p.Step)
	if key := r.Bytes(); len(key) > 0 {
		p.AcknowledgedKey = key
	}
	readTimes(&r, &x.Began, &x.Updated)
	if x.Phase > RestoreFinished || step != uint64(p.StepNumber) || len(p.AcknowledgedKey) > AcknowledgedKeyBytesMax {
		r.Fail("phase %d, step %d, a key of %d bytes", byte(x.Phase), step, len(p.AcknowledgedKey))
	}
	if err := r.Done(); err != nil {
		return RestoreRecord{}, fmt.Errorf("the record of the restore: %w", err)
	}
	return x, nil
}
