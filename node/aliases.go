package node

import "github.com/kiloraft/kiloraft/server/node"

// The types of package server/node.
type (
	AddressBook    = node.AddressBook
	Config         = node.Config
	Gauge          = node.Gauge
	Node           = node.Node
	Peers          = node.Peers
	RaftConfig     = node.RaftConfig
	Recovery       = node.Recovery
	ReportQuery    = node.ReportQuery
	Transport      = node.Transport
	UnappliedSplit = node.UnappliedSplit
)

// The error and the functions of package server/node.
var (
	ErrNoIdentity = node.ErrNoIdentity

	Adopt           = node.Adopt
	Bootstrap       = node.Bootstrap
	New             = node.New
	OpenAddressBook = node.OpenAddressBook
	PlanRecovery    = node.PlanRecovery
	Recover         = node.Recover
	Resume          = node.Resume
)
