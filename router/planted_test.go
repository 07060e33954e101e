//go:build planted

package router_test

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/testkit/planted"
	"github.com/kiloraft/kiloraft/internal/testkit/planted/plantedtest"
)

func TestPlantedBugs(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.FragmentRepeated, Test: TestResumeWithinRevision},
		{Bug: planted.SpansOverlap, Test: TestLocateAcrossAMerge},
	})
}
