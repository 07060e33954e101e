// Package surface tests that nothing is gone that a release has offered to programs.
//
// A surface is a sorted list with one line for each thing that a program can name:
//
//	package, go       import paths; the names, types and signatures of package client, and what its users need of package shard
//	proto, rpc        fields of protobuf messages; the messages of each method
//	grpc              methods that a node serves, with the role that they need
//	command, flag     the command line, as --help shows it
//	variable          environment variables, as --help promises them
//	setting, metric   those of a running node
//	http              routes of a running node
//	json              names of fields that commands print
//
// testdata/releases has the surface of each release. The test fails if one of its lines is missing from today's surface, unless
// testdata/exceptions.txt lists the line with a reason. It also fails if an exception is not missing, or if
// docs/using/deprecations.md does not name it. A surface shows names and types. The tests beside each deprecated.go show behaviour.
//
// To add a release, run this in its checkout, and commit the new file:
//
//	go test ./test/releases/surface -run TestSurface -record NAME
//
// With -source DIR the surface is that of another tree. When this package learns a new kind of line, that records the old releases again.
package surface
