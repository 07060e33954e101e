// Package tools holds the programs that generate, check and release Kiloraft. It is a module of its own, so that their
// dependencies are not the product's.
//
//	protogen    generates Go code from the .proto files
//	gotest      runs go test, and lists the tests that were skipped
//	fuzz        runs every fuzz test for a share of the given time
//	typecheck   checks the packages for another platform
//	release     builds what people install
//
// The scripts lint-modules, profile and soak serve `make lint`, `make profile` and `make soak`.
package tools
