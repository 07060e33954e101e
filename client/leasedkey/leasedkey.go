package leasedkey

import (
	"bytes"
	"strconv"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// client.Session.Lock names its keys by crypto/rand.Text.
const (
	randomNameBytes    = 26
	randomNameAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
)

// A lease counts as a program's session below sessionTTL, and below lockTTL if the key is named like a lock. The name
// alone is not enough, because tokens have random names too.
const (
	sessionTTL = 5 * time.Minute
	lockTTL    = 24 * time.Hour
)

// longSessionTTL is above the longest sessions in common use, which are Cilium's with 15 minutes.
const longSessionTTL = 30 * time.Minute

// LockOf returns the prefix of the lock or election to which a key belongs, or nil. etcd names such a key by its lease.
func LockOf(key []byte, lease shard.LeaseID) []byte {
	n := bytes.LastIndexByte(key, '/') + 1
	if lease == 0 || n == 0 {
		return nil
	}
	name := key[n:]
	random := len(name) >= randomNameBytes && len(bytes.Trim(name, randomNameAlphabet)) == 0
	if random || spellsLease(string(name), lease) {
		return key[:n]
	}
	return nil
}

// spellsLease reports whether a name is the ID of a lease, in any form that scripts get it: etcd's libraries print
// hexadecimal digits, etcdctl pads them with zeros to 16, and JSON has the decimal number.
func spellsLease(name string, lease shard.LeaseID) bool {
	name = strings.TrimLeft(name, "0")
	return strings.EqualFold(name, strconv.FormatInt(int64(lease), 16)) || name == strconv.FormatInt(int64(lease), 10)
}

// HasHolder reports whether a key stands for a running program. ttl is that with which its lease was granted.
func HasHolder(key []byte, lease shard.LeaseID, ttl time.Duration) bool {
	if lease == 0 || sharedlease.IsID(lease) {
		return false
	}
	return ttl < sessionTTL || (ttl < lockTTL && LockOf(key, lease) != nil)
}

// MayHaveHolder is HasHolder, but includes long sessions. It is for a standby, which would otherwise stop following a
// healthy source because such a session has ended.
func MayHaveHolder(key []byte, lease shard.LeaseID, ttl time.Duration) bool {
	return HasHolder(key, lease, ttl) || (lease != 0 && !sharedlease.IsID(lease) && ttl < longSessionTTL)
}
