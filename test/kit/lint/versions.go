package lint

import (
	"go/ast"
	"slices"
)

// stateMachine is the package that applies log entries.
const stateMachine = "replica/machine"

// gateNames are the names by which code gets a clusterversion.Gate, or asks one.
var gateNames = []string{"Gate", "NewGate", "IsActive"}

// Versions checks two rules of cluster versions.
//
// No file names Pebble's FormatNewest, not even a test. pebble.Open ratchets a store to the format that it is
// given, so an update of the library would lock out the binaries before it.
//
// The state machine never asks the gate. Replicas learn of a new version at different positions of their log.
func Versions(m *Module) []Finding {
	var found []Finding
	if !slices.ContainsFunc(m.Packages, func(p *Package) bool { return p.Path == stateMachine }) {
		found = append(found, Finding{Path: stateMachine, Rule: "versions", Text: "this package is gone; name the state machine in test/kit/lint/versions.go"})
	}
	for _, p := range m.Packages {
		for _, f := range p.Files {
			applies := p.Path == stateMachine && !f.Test
			ast.Inspect(f.Syntax, func(n ast.Node) bool {
				id, ok := n.(*ast.Ident)
				switch {
				case !ok:
				case id.Name == "FormatNewest":
					found = append(found, m.finding(f, id, "versions", "FormatNewest changes with Pebble; use the PebbleFormat of a cluster version"))
				case applies && slices.Contains(gateNames, id.Name):
					found = append(found, m.finding(f, id, "versions", "the state machine never asks the gate; use Header.ClusterVersion"))
				}
				return true
			})
		}
	}
	return found
}
