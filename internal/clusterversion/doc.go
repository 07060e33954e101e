// Package clusterversion numbers all formats and behaviours of Kiloraft together, so that binaries of
// different releases can run in one cluster. versions.go lists the versions.
//
// Three numbers describe a node (State):
//
//	newest    its binary runs at the versions from Oldest up to this one
//	minimum   all binaries of the cluster must support this one
//	active    nodes may send and store what belongs to this one
//
// active ≤ minimum ≤ newest, and neither minimum nor active ever falls. Code that is about to write
// something new asks the node's Gate:
//
//	if gate.IsActive(clusterversion.V16) {
//		// the new bytes
//	}
//
// The gate decides what a node sends and stores, never what it accepts: nodes learn of a new active
// version at different times. For the same reason a state machine never asks the gate. It uses the
// version in the header of each logged operation.
//
// Stores of all versions open. One below Oldest is raised to it when its node starts, once no older node can be running
// (server/migrate_store.go).
//
// While binaries are replaced, minimum and active stay as they are. So nothing new is written, and
// every node can go back. `kiloraft upgrade finalize` then raises both; package node has that
// protocol. docs/internals/formats.md says how to change a format.
package clusterversion
