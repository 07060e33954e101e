package server

import "testing"

func TestMachineIdleSeconds(t *testing.T) {
	if idle := machineIdleSeconds(); idle < 0 {
		t.Errorf("Linux tells no idle time: %v", idle)
	}
}
