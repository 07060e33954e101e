package shard

import "github.com/kiloraft/kiloraft/internal/words"

// QuotaError: a write is refused, because it adds a key or bytes to a prefix that has reached a quota. This attempt did nothing. Delete keys
// of the prefix or raise its limit, and write again. Reads, deletes and small updates go on.
type QuotaError struct {
	Prefix      string // of user keys
	Keys, Bytes uint64 // the quota that is reached; the other one is 0
}

// Error begins with the words of etcd's error, for which people search.
func (e *QuotaError) Error() string {
	const charactersMax = 128
	quota, updates := words.Size(e.Bytes), "updates that do not grow a value"
	if e.Keys > 0 {
		quota, updates = words.Plural(e.Keys, "key"), "updates of existing keys"
	}
	return `database space exceeded: prefix "` + AbbreviateUserKey([]byte(e.Prefix), charactersMax) +
		`" has reached its quota of ` + quota +
		"; reads, deletes and " + updates + " still work; delete keys there, or raise the quota with `kiloraft limit set`"
}
