package main

//lint:file-ignore SA1019 This file tests a deprecated flag.

import (
	"context"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/server"
)

func TestDryRunVariable(t *testing.T) {
	const notice = "this is a dry run and changes nothing, because KILORAFT_DRY_RUN is set"
	c := command{env: map[string]string{"KILORAFT_ENDPOINTS": serveForecasts(t), "KILORAFT_DRY_RUN": "true"}}
	byVariable, byFlag := c.run(t, "node", "drain", "3"), c.run(t, "node", "drain", "3", "--dry-run")
	if byVariable.code != exitDone || byVariable.stdout != byFlag.stdout || !strings.Contains(byVariable.stderr, notice) || byFlag.stderr != "" {
		t.Errorf("by the variable: %+v\nby the flag: %+v", byVariable, byFlag)
	}

	for _, test := range []struct {
		value, flag     string
		code            int
		deleted, notice bool
	}{
		{value: "true", notice: true},
		{value: "false", deleted: true},
		{value: "", deleted: true},
		{value: "true", flag: "--dry-run=false", deleted: true},
		{value: "yes please", code: exitUsage},
	} {
		c := command{client: newFakeClient(), env: map[string]string{"KILORAFT_DRY_RUN": test.value}}
		if r := c.run(t, "kv", "put", "a", "v"); r.code != exitDone || r.stderr != "" {
			t.Errorf("a command without --dry-run: %+v", r)
		}
		r := c.run(t, strings.Fields("kv del-range a b "+test.flag)...)
		deleted := c.run(t, "kv", "get", "a").code != exitDone
		if r.code != test.code || deleted != test.deleted || strings.Contains(r.stderr, notice) != test.notice {
			t.Errorf("%+v: %+v, deleted %v", test, r, deleted)
		}
	}
}

func TestIgnoredVariablesGetAWarning(t *testing.T) {
	c := command{client: newFakeClient(), env: map[string]string{"KILORAFT_REVISION": "1", "KILORAFT_STORE": "for start", "KILORAFT_ANY_REPLICA": ""}}
	c.run(t, "kv", "put", "a", "first")
	c.run(t, "kv", "put", "a", "second")
	const warning = "kiloraft: warning: KILORAFT_REVISION is set and ignored; give --revision, or unset the variable\n"
	if r := c.run(t, "kv", "get", "a"); r.code != exitDone || r.stdout != "second" || r.stderr != warning {
		t.Errorf("without the flag: %+v", r)
	}
	if r := c.run(t, "kv", "get", "a", "--revision", "1"); r.stdout != "first" || r.stderr != "" {
		t.Errorf("with the flag: %+v", r)
	}
	c.env["KILORAFT_ENDPOINTS"] = "127.0.0.1:1"
	if r := c.run(t, "import", "etcd"); r.code != exitUsage || strings.Contains(r.stderr, "ignored") {
		t.Errorf("a variable that the command reads for another flag: %+v", r)
	}
}

func TestInitialShardsFlag(t *testing.T) {
	for _, test := range []struct {
		flags, variable string
		shards, code    int
		stderr          string
	}{
		{},
		{flags: "--initial-shards 8", shards: 8, stderr: "a supervisor that restarts this node after its disk was lost creates a second cluster"},
		{variable: "4", shards: 4, stderr: "(--initial-shards comes from KILORAFT_INITIAL_SHARDS)"},
		{flags: "--initial-shards 8 --join 127.0.0.1:1", shards: 8, stderr: "has no effect with --join"},
		{flags: "--initial-shards 0", code: exitUsage, stderr: "must be between 1 and"},
		{variable: "1000000", code: exitUsage, stderr: "KILORAFT_INITIAL_SHARDS"},
	} {
		shards := 0
		c := command{env: map[string]string{"KILORAFT_INITIAL_SHARDS": test.variable},
			start: func(_ context.Context, c server.Config) error { shards = c.InitialShards; return nil }}
		r := c.run(t, strings.Fields("start --insecure --store d "+test.flags)...)
		if r.code != test.code || shards != test.shards || !strings.Contains(r.stderr, test.stderr) || test.stderr == "" && r.stderr != "" {
			t.Errorf("%+v: %+v with %d shards", test, r, shards)
		}
	}
}
