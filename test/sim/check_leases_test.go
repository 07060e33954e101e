package sim

import (
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// Each case begins with lease 7, which was granted at second 0 for 10 seconds, and has the key "k".
func TestLeaseVerdicts(t *testing.T) {
	var l leaseLog
	var m *model
	key := binary.BigEndian.AppendUint64([]byte(leaseRecordPrefix), 7)
	record := func(flags byte, second time.Duration) error {
		return l.applyRecord(&shard.Command{Kind: shard.KindPut, Key: key, Value: binary.AppendUvarint([]byte{1, flags}, uint64(10*time.Second))}, m, second*time.Second, false)
	}
	end := func(second time.Duration) error { return record(leaseRecordEnding, second) }
	leased := version{revision: 1, found: true, meta: shard.KeyMeta{Lease: 7}}
	for _, c := range []struct {
		name, want string
		run        func() error
	}{
		{"it expires", "", func() error { return errors.Join(end(10), l.checkWrite("k", leased, version{}, true), l.notFound(7)) }},
		{"it is revoked", "", func() error { l.revokes[7]++; return end(1) }},
		{"it expires early", "before its time", func() error { return end(9) }},
		{"a later leader counts from the request", "", func() error { l.term++; return errors.Join(l.granted(7, -time.Second), end(9)) }},
		{"a later leader ends it early", "before its time", func() error { l.term++; return errors.Join(l.granted(7, 0), end(9)) }},
		{"a keep-alive is forgotten", "before its time", func() error { return errors.Join(l.keptAlive(7, 5*time.Second), end(10)) }},
		{"a keep-alive is answered late", "before its time", func() error { return errors.Join(end(10), l.keptAlive(7, 5*time.Second)) }},
		{"a keep-alive after the end", "after its end", func() error { return errors.Join(end(10), l.keptAlive(7, time.Minute)) }},
		{"it comes back", "alive again", func() error { return errors.Join(end(10), record(0, 11)) }},
		{"its key stays", "outlives", func() error {
			return l.applyRecord(&shard.Command{Kind: shard.KindDelete, Key: key}, m, time.Minute, false)
		}},
		{"a put without a record", "outlives", func() error { return l.checkWrite("k", leased, version{meta: shard.KeyMeta{Lease: 8}}, false) }},
		{"its key goes early", "is not ending", func() error { return l.checkWrite("k", leased, version{}, true) }},
		{"it is denied", "all are alive", func() error { return l.notFound(7) }},
		{"a revoke returns early", "is not gone", func() error { return l.revoked(7, time.Second) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			l, m = newLeaseLog(), newModel()
			m.write("k", leased)
			verdict(t, errors.Join(record(0, 0), c.run()), c.want)
		})
	}
}
