// Package lint has tests of Kiloraft's own rules for its source code. go vet and staticcheck
// find mistakes that any Go program can have. These rules are about this module:
//
//	Imports       packages import only lower floors (floors.go)
//	Steps         package node and its imports start no goroutine and use no real clock, so that
//	              they run in the simulation
//	MapOrder      such code does not follow the random order of a map
//	FuzzTests     every decoder has a fuzz test
//	SkippedTests  no test skips itself without a reason
//	Layout        every package has a doc.go, and no file is too long
//	Versions      nothing names Pebble's FormatNewest, and the state machine never asks the gate
//
// A rule is a function from the parsed module to findings. TestModule runs all rules on the
// whole module. Other tests run each rule on the small module in testdata, whose comments
// `want "text"` mark the expected findings.
//
// Add a file that must use goroutines or the network to the table of adapters in steps.go, with
// the reason.
package lint
