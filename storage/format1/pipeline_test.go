package format1

import (
	"errors"
	"testing"
)

func TestPipelineKeepsTheOrderAndEndsAtAnError(t *testing.T) {
	const records = 20
	failure := errors.New("the disk fails")
	for failing := range records + 1 {
		consumed := 0
		err := pipeline(func(emit emitter) (err error) {
			for i := byte(0); i < records && err == nil; i++ {
				err = emit([]byte{i}, make([]byte, chunkBytes/3))
			}
			return err
		}, func(key, value []byte) error {
			if int(key[0]) != consumed || len(value) != chunkBytes/3 {
				t.Errorf("record %d has key %x and %d bytes", consumed, key, len(value))
			}
			if consumed == failing {
				return failure
			}
			consumed++
			return nil
		})
		if consumed != failing || errors.Is(err, failure) != (failing < records) {
			t.Errorf("with a failure at record %d, %d are consumed: %v", failing, consumed, err)
		}
	}
}
