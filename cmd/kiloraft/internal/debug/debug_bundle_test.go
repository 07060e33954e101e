package debug

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// collect runs the command, and returns the contents of the bundle by file, with the profiles unpacked.
func collect(t *testing.T, c *clustertest.Cluster, args ...string) (files map[string]string, missing []string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "bundle.zip")
	var r bundleRecord
	line := append([]string{"debug", "bundle", path, "-o", "json", "--endpoints", c.Endpoints[0]}, args...)
	clitest.ReadJSON(t, clitest.Command{}.Run(t, line...), &r)
	archive := must(zip.OpenReader(path))
	defer archive.Close()
	files = map[string]string{}
	for _, f := range archive.File {
		content := must(fs.ReadFile(archive, f.Name))
		if strings.HasSuffix(f.Name, ".pprof") {
			content = must(io.ReadAll(must(gzip.NewReader(bytes.NewReader(content)))))
		}
		files[f.Name] = string(content)
	}
	return files, r.Missing
}

// filesWith returns the files that have a text, as it is or at any offset in base64.
func filesWith(files map[string]string, text string) (names []string) {
	forms := []string{text}
	for skipped := range 3 {
		rest := text[skipped:]
		forms = append(forms, base64.StdEncoding.EncodeToString([]byte(rest[:len(rest)/3*3])))
	}
	for name, content := range files {
		if slices.ContainsFunc(forms, func(form string) bool { return strings.Contains(content, form) }) {
			names = append(names, name)
		}
	}
	return names
}

func TestBundleHasNoValueSecretOrKey(t *testing.T) {
	cputest.Long(t)
	const value, password, prefix, tenant = "the-stored-value", "the-root-password", "acme-corporation/", "tenant-smith"
	c, ctx := clustertest.Start(t, clustertest.Config{}), t.Context()
	admin, users := pb.NewAdminClient(c.Conn()), etcdpb.NewAuthClient(c.Conn())
	must(c.Client().Put(ctx, []byte(prefix+"key"), []byte(value)))
	must(admin.SetLimit(ctx, &pb.SetLimitRequest{Prefix: []byte(prefix), Keys: new(uint64(1)), Rate: new(uint64(1000))}))
	must(admin.SetLimit(ctx, &pb.SetLimitRequest{User: tenant, Rate: new(uint64(1000))}))
	clustertest.Eventually(t, "the prefix is at its quota", func() error {
		if s, err := pb.NewClusterClient(c.Conn()).Status(ctx, &pb.StatusRequest{}); err != nil || len(s.Limits) == 0 {
			return errors.Join(err, errors.New(s.String()))
		}
		return nil
	})
	must(users.UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: "root", Password: password}))
	must(users.UserGrantRole(ctx, &etcdpb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	must(users.AuthEnable(ctx, &etcdpb.AuthEnableRequest{}))
	token := must(users.Authenticate(ctx, &etcdpb.AuthenticateRequest{Name: "root", Password: password})).Token

	for _, flag := range []string{"--show-keys=false", "--show-keys=true"} {
		files, missing := collect(t, c, flag, "--user", "root:"+password, "--cpu-profile", "100ms", "--timeout", "1m")
		if len(missing) > 0 {
			t.Errorf("missing: %q", missing)
		}
		for name, part := range map[string]string{"status.json": c.Endpoints[0], "settings.json": "kv.retention",
			"findings.txt": `prefix "`, "node-1/metrics.txt": "\nkiloraft_leaders ", "node-1/heap.pprof": "inuse_space",
			"node-1/goroutine.pprof": "kiloraft/server", "node-1/cpu.pprof": "nanoseconds",
			"node-1/goroutineleak.pprof": "goroutineleak"} {
			if !strings.Contains(files[name], part) {
				t.Errorf("%s lacks %q:\n%.2000s", name, part, files[name])
			}
		}
		for _, secret := range []string{value, password, token, "$2a$10$"} { // the last begins the hash of a password
			if names := filesWith(files, secret); len(names) > 0 {
				t.Errorf("%s: %q is in %q", flag, secret, names)
			}
		}
		for _, name := range []string{prefix, tenant} {
			if names := filesWith(files, name); (len(names) > 0) != (flag == "--show-keys=true") {
				t.Errorf("%s: %q is in %q", flag, name, names)
			}
		}
	}
}

func TestBundleWithoutAMajority(t *testing.T) {
	cputest.Long(t)
	c := clustertest.Start(t, clustertest.Config{Nodes: 3})
	c.StopNode(2)
	c.StopNode(1)
	cluster := pb.NewClusterClient(c.Conn())
	clustertest.Eventually(t, "the meta shard's leader has lost its lease", func() error {
		r, err := cluster.ListShards(t.Context(), &pb.ListShardsRequest{Id: 1})
		if err == nil && (len(r.Shards) == 0 || r.Shards[0].Lease) {
			return errors.New(r.String())
		}
		return err
	})
	files, missing := collect(t, c, "--cpu-profile", "0s", "--timeout", "8s")
	if !strings.Contains(files["findings.txt"], "unreachable at "+c.Endpoints[2]) || files["node-1/heap.pprof"] == "" {
		t.Errorf("missing: %q, findings:\n%s", missing, files["findings.txt"])
	}
	for _, name := range []string{"node-2/: ", "node-3/: ", "settings.json: "} {
		if !strings.Contains(files["README.txt"], "Missing: "+name) || !strings.Contains(strings.Join(missing, "\n"), name) {
			t.Errorf("%s is not listed in %q:\n%s", name, missing, files["README.txt"])
		}
	}
}

func TestBundleThatFailsLeavesTheFolderAlone(t *testing.T) {
	dir := t.TempDir()
	run := func(args ...string) clitest.Result {
		return clitest.Command{}.Run(t, append([]string{"debug", "bundle", "--endpoints", porttest.Reserve(t)}, args...)...)
	}
	old := filepath.Join(dir, "old.zip")
	if err := os.WriteFile(old, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	run(old).Fails(t, cli.ExitFailed, "exists", "choose a new file name")
	run(filepath.Join(dir, "new.zip")).Fails(t, cli.ExitFailed, "cannot connect")
	run(filepath.Join(dir, "new.zip"), "--cpu-profile", "2m").Fails(t, cli.ExitUsage, "--cpu-profile")
	if entries := must(os.ReadDir(dir)); len(entries) != 1 || string(must(os.ReadFile(old))) != "old" {
		t.Errorf("the folder has %v", entries)
	}
}
