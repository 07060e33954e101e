// Package standin starts and reaches servers for the two stand-ins for etcd in test/etcd. It is in the main module, because both of
// their modules require that.
//
// A server is the shell command ETCD_COMMAND, which stays in the foreground and is killed at the end. Its environment has:
//
//	ADDR   where it serves clients, in plaintext
//	JOIN   ADDR of the first member; empty for that member
//	DIR    its data folder, which exists only at a restart
package standin
