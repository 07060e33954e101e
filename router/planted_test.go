//go:build planted

package router_test

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.FragmentRepeated, Test: TestResumeWithinRevision},
		{Bug: planted.SpansOverlap, Test: TestLocateAcrossAMerge},
	})
}
