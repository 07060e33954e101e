// Package clusterversion has a gate.
package clusterversion

type Gate struct{}

func (*Gate) IsActive(int) bool { return true }
