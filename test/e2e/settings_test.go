package e2e

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// keyVersions is what `debug key` prints for one replica.
type keyVersions struct {
	GCThreshold uint64 `json:"gc_threshold"`
	Versions    []struct {
		Revision uint64 `json:"revision"`
	} `json:"versions"`
	Error string `json:"error"`
}

// TestSettingsReachEveryNode sets a short kv.retention. Without a restart every replica advances
// its GC threshold and removes the versions below it.
func TestSettingsReachEveryNode(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 4)
	var written struct {
		Revision uint64 `json:"revision"`
	}
	var revisions []uint64
	for i := range 5 {
		c.mustRun(&written, "kv", "put", "k", fmt.Sprint(i))
		revisions = append(revisions, written.Revision)
	}
	c.mustRun(&written, "kv", "del", "gone")
	c.mustRun(nil, "kv", "put", "later", "v") // GC thresholds stay below the last write
	first, last := revisions[0], revisions[4]
	var at struct {
		Value string `json:"value"`
	}
	if c.mustRun(&at, "kv", "get", "k", "--revision", fmt.Sprint(first)); at.Value != "0" {
		t.Errorf("at revision %d the key has %q", first, at.Value)
	}
	expectFailure(t, c.run("settings", "set", "kv.retention", "0s"), 2, "kv.retention", "from 1s to 30d")
	c.mustRun(nil, "settings", "set", "kv.retention", "1s")

	collected := func(key string, versions int) bool {
		var found struct {
			Replicas []keyVersions `json:"replicas"`
		}
		c.mustRun(&found, "debug", "key", key)
		for _, r := range found.Replicas {
			if r.Error != "" || r.GCThreshold < last || len(r.Versions) != versions {
				return false
			}
		}
		return len(found.Replicas) == 3
	}
	c.waitFor(60*time.Second, "old versions are removed on every node", func() bool { return collected("k", 1) && collected("gone", 0) })
	expectFailure(t, c.run("kv", "get", "k", "--revision", fmt.Sprint(first)), 1, fmt.Sprintf("--revision %d", first), "compacted", "kv.retention")
	if c.mustRun(&at, "kv", "get", "k"); at.Value != "4" {
		t.Errorf("the key has %q", at.Value)
	}
}

// TestConditionalWritesAndRanges runs kv commands with conditions, ranges and revisions on
// several shards.
func TestConditionalWritesAndRanges(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 1, 4)
	var written, again struct {
		Revision uint64 `json:"revision"`
	}
	c.mustRun(&written, "kv", "cas", "k", "one", "--if-absent")
	expectFailure(t, c.run("kv", "cas", "k", "x", "--if-absent"), 1, "--if-absent does not hold", fmt.Sprintf("revision %d", written.Revision))
	c.mustRun(&again, "kv", "cas", "k", "two", "--if-revision", fmt.Sprint(written.Revision))
	expectFailure(t, c.run("kv", "cas", "k", "x", "--if-value", "one"), 1, "--if-value", fmt.Sprintf("revision %d", again.Revision))
	failed := c.run("kv", "cas", "k", "x", "--if-absent", "-o", "json")
	expectFailure(t, failed, 1, "--if-absent")
	var unmet struct {
		Succeeded *bool `json:"succeeded"`
		Current   struct {
			Value    string `json:"value"`
			Revision uint64 `json:"revision"`
		} `json:"current"`
	}
	if err := json.Unmarshal([]byte(failed.Stdout), &unmet); err != nil || unmet.Succeeded == nil || *unmet.Succeeded || unmet.Current.Value != "two" || unmet.Current.Revision != again.Revision {
		t.Errorf("the output for a condition that does not hold: %q, %v", failed.Stdout, err)
	}
	for _, key := range []string{`\x01`, "a", "b", `\xf0`} {
		c.mustRun(&written, "kv", "put", key, "v")
	}
	var deleted struct {
		Deleted  uint64 `json:"deleted"`
		Revision uint64 `json:"revision"`
	}
	if c.mustRun(&deleted, "kv", "del-range", "b", "--to-end"); deleted.Deleted != 3 || deleted.Revision <= written.Revision {
		t.Errorf("del-range: %+v after revision %d", deleted, written.Revision)
	}
	var rows []struct {
		Key string `json:"key"`
	}
	if c.mustRun(&rows, "kv", "scan"); len(rows) != 2 || rows[1].Key != "a" {
		t.Errorf("rows after del-range: %v", rows)
	}
	if c.mustRun(&rows, "kv", "scan", "--revision", fmt.Sprint(written.Revision)); len(rows) != 5 {
		t.Errorf("rows at a revision before del-range: %v", rows)
	}
	var kv struct {
		Value string `json:"value"`
	}
	if c.mustRun(&kv, "kv", "get", "a", "--revision", fmt.Sprint(written.Revision), "--any-replica"); kv.Value != "v" {
		t.Errorf("from any replica: %+v", kv)
	}
	expectFailure(t, c.run("kv", "get", "a", "--any-replica"), 2, "--revision")
	expectFailure(t, c.run("kv", "get", "k", "--revision", "123456789"), 1, "--revision 123456789", "future")
}
