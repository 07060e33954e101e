//go:build planted

package server

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugsOfPrivileges(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.AnyPrivilegeSuffices, Test: TestEveryPathAgainstEachPrivilege},
		{Bug: planted.NodeHasPrivileges, Test: TestEveryPathAgainstEachPrivilege},
		{Bug: planted.ErrorShowsKeys, Test: TestPrivilegesShowNoKeys},
		{Bug: planted.FindingsShared, Test: TestPrivilegesShowNoKeys},
	})
}
