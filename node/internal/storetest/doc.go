// Package storetest opens stores for the tests of package node and its parts.
package storetest
