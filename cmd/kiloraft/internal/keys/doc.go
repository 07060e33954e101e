// Package keys has the commands that read and write data: kv, txn, watch, lease and import.
//
// They use package client, as any other program does.
package keys
