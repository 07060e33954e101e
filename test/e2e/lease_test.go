package e2e

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestLeaseCommands(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 1, 4)
	type leaseJSON struct {
		ID       string   `json:"id"`
		TTL      float64  `json:"ttl_seconds"`
		Keys     []string `json:"keys"`
		MoreKeys bool     `json:"more_keys"`
	}
	var short, shown leaseJSON
	if c.mustRun(&short, "lease", "grant", "1"); short.TTL != 2 {
		t.Errorf("a lease of 1 s: %+v", short)
	}
	id := strings.TrimSpace(c.run("lease", "grant", "7d").Stdout)
	keys := []string{"1", "a", `\xff`}
	for _, key := range keys {
		c.mustRun(nil, "kv", "put", key, "v", "--lease", id)
	}
	c.mustRun(nil, "lease", "keep-alive", id, "--once")
	if c.mustRun(&shown, "lease", "show", id); shown.TTL != 7*24*3600 || !slices.Equal(shown.Keys, keys) || shown.MoreKeys {
		t.Errorf("show: %+v", shown)
	}
	if o := c.run("lease", "show", id, "--limit", "2"); !strings.HasSuffix(o.Stdout, "more than 2 (--limit)\n  1\n  a\n") {
		t.Errorf("show with a limit: %+v", o)
	}
	expectFailure(t, c.run("lease", "grant", "1m", "--id", id), 1, "exists")
	for _, thousandYears := range []string{"365000d", "8760000h", "31536000000"} {
		expectFailure(t, c.run("lease", "grant", thousandYears), 2, "at most 285 years")
	}
	expectFailure(t, c.run("lease", "show", "xyz"), 2, "hexadecimal")

	c.waitFor(time.Minute, "the short lease to expire", func() bool {
		var all []leaseJSON
		c.mustRun(&all, "lease", "list")
		return len(all) == 1 && all[0].ID == id
	})
	c.mustRun(nil, "lease", "revoke", id)
	if o := c.run("kv", "scan"); o.Code != 0 || o.Stdout != "" {
		t.Errorf("after the revoke: %+v", o)
	}
	for _, args := range [][]string{{"lease", "revoke"}, {"lease", "show"}, {"lease", "keep-alive"}, {"kv", "put", "k", "v", "--lease"}} {
		expectFailure(t, c.run(append(args, id)...), 3, "lease not found")
	}
	for name, want := range map[string]float64{"leases": 0, "leases_ending": 0, "leases_granted_total": 2, "leases_expired_total": 1, "leases_revoked_total": 1, "lease_keep_alives_total": 2} {
		if got := c.Nodes[0].metric("kiloraft_" + name); got != want {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
}
