// Package syntax reads and writes what both a command line and a configuration file can name: permissions, bounds of
// limits, pins, settings and IDs. It also finds the document in a file of YAML.
//
// Its errors name no flag and no line. The caller adds them, and decides on the exit code.
package syntax
