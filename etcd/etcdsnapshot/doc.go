// Package etcdsnapshot writes and reads the files of `etcdctl snapshot save`. It also reads a member's file
// member/snap/db, which is the same without the checksum.
//
// A file is a bbolt database, followed by its SHA-256. These buckets matter here:
//
//	key        revision "_" index ["t"]  →  mvccpb.KeyValue   one record for each write of a key; "t" marks a tombstone
//	lease      ID                        →  {1: ID, 2: TTL}   a protobuf message; the TTL is in seconds
//	meta       "finishedCompactRev",
//	           "scheduledCompactRev"     →  revision "_" 0
//	           "Kiloraft.saved"          →  Unix nanoseconds  for an import's first revision; etcd ignores it
//	auth       "authEnabled"             →  one byte          1 if authentication is on
//	           "authRevision"            →  a number
//	authUsers  name                      →  authpb.User       with the bcrypt hash of the password
//	authRoles  name                      →  authpb.Role
//
// Numbers outside messages have 8 bytes, big-endian. The index tells the records of one revision apart. The revision of the store is
// the highest of all that the file names.
//
// The format begins with the size of the file, so a writer has all keys before its first byte. A node that reads for
// long moves on to newer revisions, so that the retention does not limit it. The file then also has the values that
// were replaced meanwhile, until etcd's next compaction.
//
//	format.go, auth.go             etcd's records
//	pages.go                       bbolt's pages
//	write.go, pages_write.go       sort the records in a spool, and stream the database from there
//	read.go, pages_read.go         walk the buckets, and sort the places of the records by key
//	find.go, compression.go        find the database in what a backup tool has left, by its content
//	find_log.go                    find the log that belongs to a member's database
package etcdsnapshot
