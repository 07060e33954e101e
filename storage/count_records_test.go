package storage

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfCountKeys(t *testing.T) {
	s := goldentest.NewSamples(t, "v10_count_records", *update)
	s.Bytes("key", appendCountKey(nil, 5, []byte{7, 2}))
	s.Check()
}
