// Package legacy serves kiloraft.v1.KV, the deprecated gRPC service of release f564b88. docs/using/deprecations.md says
// what replaces it. Its tests are in package server, because they need a node.
package legacy
