package catalog

import (
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// The record of the pins is of cluster version 15.
const pinsFormat = 1

func pinsKey() []byte { return append([]byte{shard.SystemKeyspace}, "pins"...) }

func encodePins(set *pins.Set) []byte { return pins.AppendSet([]byte{pinsFormat}, set) }

func decodePins(value []byte) (*pins.Set, error) {
	if value == nil {
		return nil, nil
	}
	r := codec.NewReader(value)
	r.Format(pinsFormat)
	set := pins.ReadSet(&r)
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("the record of the pins: %w", err)
	}
	return set, nil
}

// ReadPins reads the pins.
func (c *Catalog) ReadPins(done func(*pins.Set, error)) {
	readRecord(c, "reading the pins", pinsKey(), decodePins, done)
}

// ChangePins replaces the pins by what edit makes of them, and passes the result to done. edit runs again if another
// writer was faster or an answer was lost, so it may meet its own result. The caller adds a pin only if its
// ClusterVersion is active.
func (c *Catalog) ChangePins(edit func(current *pins.Set) (*pins.Set, error), done func(*pins.Set, error)) {
	changeRecord(c, "changing the pins", pinsKey(), decodePins, func(old *pins.Set) ([]byte, error) {
		set, err := edit(old)
		if err != nil || set.Equal(old) {
			return nil, err
		}
		return encodePins(set), nil
	}, done)
}
