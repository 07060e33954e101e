// Package kiloraftpb has the messages and services of kiloraft.proto in package api. All of it is generated.
package kiloraftpb
