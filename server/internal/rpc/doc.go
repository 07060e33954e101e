// Package rpc lists the RPCs of a node, with who may call each (table.go, rule.go). The gate of package server applies
// the table.
package rpc
