//go:build planted

package storage

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
)

func TestPlantedBugsOfCompares(t *testing.T) {
	defer planted.Choose("")
	planted.Choose(planted.CompareByPartialLog)
	if compareAfterIngest(t) {
		t.Error("the compare has found the write")
	}
}
