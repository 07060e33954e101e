// Package surface tests that programs lose nothing of the last release without an entry in the changelog.
//
// A surface is a sorted list with one line for each thing that is promised to programs:
//
//	go                the names, types and signatures of packages client and embedded
//	grpc              etcd's methods that a node serves, with the role that they need
//	command, flag     the command line, as --help shows it
//	variable          environment variables, as --help promises them
//	setting, metric   those of a running node
//	http              routes of a running node
//	json              names of fields that commands print
//
// testdata has the surface of the last release. The test fails if one of its lines is missing from today's surface,
// unless the newest section of CHANGELOG.md names it. A removed Go type stands for its fields and methods.
// A surface shows names and types, but no behaviour.
//
// After adding a release to history.Releases, record it from a checkout of that release, and delete the former file:
//
//	go test ./test/releases/surface -run TestSurface -record DIR
package surface
