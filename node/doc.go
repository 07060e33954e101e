// Package node is the import path that package server/node had in release f564b88.
//
// Deprecated: import github.com/kiloraft/kiloraft/server/node.
package node
