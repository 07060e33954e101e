package storage

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfFounding(t *testing.T) {
	s := goldentest.NewSamples(t, "v8_founding", *update)
	s.Bytes("key", foundingKey())
	s.Bytes("value", []byte{recordFormat})
	s.Check()
}
