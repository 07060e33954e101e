//go:build planted

package server

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/planted"
	"github.com/kiloraft/kiloraft/test/kit/planted/plantedtest"
)

func TestPlantedBugsOfTheEtcdPort(t *testing.T) {
	plantedtest.AllFail(t, []plantedtest.Case{
		{Bug: planted.PeerOnEtcdPort, Test: func(t *testing.T) { startEtcdPortTest(t).noServiceOfNodes(t) }},
		{Bug: planted.ForeignRole, Test: func(t *testing.T) { startEtcdPortTest(t).foreignNodeCertificate(t) }},
		{Bug: planted.DisableOpens, Test: func(t *testing.T) { startEtcdPortTest(t).closedByDefault(t) }},
	})
}
