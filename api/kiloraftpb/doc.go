// Package kiloraftpb has the messages and services of the .proto files in package api. All of it is generated, except
// deprecated.go, which keeps names of earlier releases.
package kiloraftpb
