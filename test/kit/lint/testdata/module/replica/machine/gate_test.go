package machine

var _ = gate.IsActive(2)
