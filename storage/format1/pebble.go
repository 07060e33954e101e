package format1

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/cockroachkvs"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// pebbleFormat is Pebble's format in both releases.
const pebbleFormat = pebble.FormatValueSeparation

// pebbleOptions returns the options of both releases that decide the bytes on disk. With them Pebble
// does no work in the background.
func pebbleOptions(fs vfs.FS) *pebble.Options {
	o := &pebble.Options{
		FS:                      fs,
		FormatMajorVersion:      pebbleFormat,
		Comparer:                &cockroachkvs.Comparer,
		KeySchema:               cockroachkvs.KeySchema.Name,
		KeySchemas:              sstable.MakeKeySchemas(&cockroachkvs.KeySchema),
		BlockPropertyCollectors: cockroachkvs.BlockPropertyCollectors,

		MaxOpenFiles:                200,
		DisableAutomaticCompactions: true,
		DisableTableStats:           true,
		Logger:                      quietLogger{},
		// The read that meets corruption returns it. By default Pebble also ends the process.
		EventListener: &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) {}},
	}
	o.Experimental.ReadSamplingMultiplier = -1
	for i := range o.Levels {
		l := &o.Levels[i]
		l.BlockSize = 32 << 10
		l.IndexBlockSize = 256 << 10
		l.FilterPolicy = bloom.FilterPolicy(10)
		l.Compression = func() *block.CompressionProfile { return sstable.SnappyCompression }
	}
	o.EnsureDefaults()
	return o
}

// quietLogger drops Pebble's messages. All failures that matter come back as errors.
type quietLogger struct{}

func (quietLogger) Infof(string, ...any)              {}
func (quietLogger) Errorf(string, ...any)             {}
func (quietLogger) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
