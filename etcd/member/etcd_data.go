package member

import "cmp"

// EtcdData describes the files that etcd has left in a member's data directory; see package takeover.
type EtcdData struct {
	Self   string // the member's name in Config.InitialCluster
	Voters int    // of etcd's members
	EtcdState
}

// EtcdState is what members compare of their EtcdData. The zero value is that of a member without any.
type EtcdState struct {
	Applied   uint64 // the index of the last entry that the database has
	LastWrite uint64 // the index of the last later entry in the log that changes anything; 0: there is none
	Digest    uint64 // of etcd's cluster ID, Applied and the keys; never 0
}

// FlushAdvice says how etcd's database gets all that its log has.
const FlushAdvice = "start etcd itself on all members, with the same flags, put any key, " +
	"stop it with SIGTERM, and start Kiloraft again"

// ListedName returns the member's name in InitialCluster.
func (c *Config) ListedName() string {
	if c.Etcd != nil {
		return c.Etcd.Self
	}
	return cmp.Or(c.Alias, c.Name)
}
