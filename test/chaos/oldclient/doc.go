// Command oldclient offers the calls of package client to its parent, by net/rpc on its standard input and output.
//
//	oldclient -endpoints 127.0.0.1:7400 -certs-dir DIR -client NAME
//
// `make chaos-upgrade` compiles it with the packages of an earlier commit, so that the operations of that commit's
// client enter the same histories as all others. So it uses only what commit 6e50a5b had. It decides and checks
// nothing, and ends with its input.
package main
