// Package tools holds the programs that generate, check and release Kiloraft. It is a module of its own, so that their
// dependencies are not the product's.
package tools
