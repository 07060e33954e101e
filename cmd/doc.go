// Package cmd holds the command line. The only command is kiloraft, a thin shell over the other folders. Its
// doc.go lists its packages.
package cmd
