// Package options gives each option of etcd to etcd's own parser and to `kiloraft etcd --check`: as a flag, as a
// variable and in the file. KILORAFT names the binary.
package options

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/pkg/v3/flags"
	"go.etcd.io/etcd/server/v3/embed"
)

// refused are the options that etcd's parser takes, and with which Kiloraft does not start.
var refused = []string{"host-whitelist"}

// sample is a value as a flag has it, and as the file does.
type sample struct{ text, yaml string }

// texts has the values of the options that do not take any word.
var texts = map[string][]string{
	"auth-token": {"", "jwt,priv-key=k,ttl=1m"}, "auto-compaction-mode": {"revision"},
	"auto-compaction-retention": {"8", "5m"}, "cors": {"http://127.0.0.1:1"},
	"feature-gates": {"SetMemberLocalAddr=true"}, "initial-cluster": {"default=http://localhost:2380"},
	"log-format": {"console"}, "log-level": {"fatal"}, "logger": {"zap"},
	"tls-max-version": {"TLS1.3"}, "tls-min-version": {"TLS1.3"},
}

func samplesOf(f *flag.Flag) (samples []sample) {
	for _, text := range texts[f.Name] {
		samples = append(samples, sample{text, fmt.Sprintf("%q", text)})
	}
	var value any
	if getter, ok := f.Value.(flag.Getter); ok {
		value = getter.Get()
	}
	switch {
	case samples != nil:
		return samples
	case strings.HasSuffix(f.Name, "-urls"):
		return []sample{{"http://127.0.0.1:1,http://[::1]:2", "'http://127.0.0.1:1, http://[::1]:2'"}}
	case lists(embed.NewConfig())[f.Name] != nil:
		return []sample{{"stderr,stdout", "[stderr, stdout]"}}
	case f.Name == "election-timeout" || f.Name == "max-concurrent-streams":
		return []sample{{"5000", "5000"}}
	}
	switch value.(type) {
	case bool:
		return []sample{{"1", "yes"}, {"F", "Off"}}
	case time.Duration:
		return []sample{{"1m30s", "90000000000"}}
	case int, int64, uint, uint64:
		return []sample{{"0x10", "1.6e+01"}, {"017", "017"}}
	}
	return []sample{{"word", "word"}}
}

// lists has the options whose flags are not bound to their fields.
func lists(c *embed.Config) map[string]*[]string {
	urls := func(u types.URLs) *[]string { return new(u.StringSlice()) }
	return map[string]*[]string{
		"listen-peer-urls": urls(c.ListenPeerUrls), "initial-advertise-peer-urls": urls(c.AdvertisePeerUrls),
		"listen-client-urls": urls(c.ListenClientUrls), "advertise-client-urls": urls(c.AdvertiseClientUrls),
		"listen-client-http-urls": urls(c.ListenClientHttpUrls), "listen-metrics-urls": urls(c.ListenMetricsUrls),
		"peer-cert-allowed-cn":         &c.PeerTLSInfo.AllowedCNs,
		"peer-cert-allowed-hostname":   &c.PeerTLSInfo.AllowedHostnames,
		"client-cert-allowed-hostname": &c.ClientTLSInfo.AllowedHostnames,
		"cipher-suites":                &c.CipherSuites, "log-outputs": &c.LogOutputs,
	}
}

// fileWith returns a file that sets an option, or "" if etcd has no key for it.
func fileWith(name, value string) string {
	key, isPeers := strings.CutPrefix(name, "peer-")
	if _, kind, found := strings.Cut(key, "cert-allowed-"); found {
		key = "allowed-" + kind
	}
	switch {
	case strings.HasSuffix(key, "crl-file"):
		return ""
	case isPeers:
		return fmt.Sprintf("peer-transport-security: {%s: %s}", key, value)
	case strings.HasSuffix(key, "-file") || key == "client-cert-auth" || key == "auto-tls" || key == "allowed-hostname":
		return fmt.Sprintf("client-transport-security: {%s: %s}", key, value)
	case key == "enable-log-rotation":
		return "log-outputs: [log]\n" + key + ": " + value
	}
	return key + ": " + value
}

func etcdsFlags() (*embed.Config, *flag.FlagSet) {
	c, set := embed.NewConfig(), flag.NewFlagSet("etcd", flag.ContinueOnError)
	c.AddFlags(set)
	return c, set
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// expect fails unless Kiloraft finds etcd's value of an option, or says that it ignores the option.
func expect(t *testing.T, name, value string, args ...string) {
	t.Helper()
	out, err := exec.Command(os.Getenv("KILORAFT"), append([]string{"etcd", "--check"}, args...)...).CombinedOutput()
	said := strings.ReplaceAll(string(out), " ", "")
	agrees := strings.Contains(said, "honoured--"+name+"="+value+"\n") || strings.Contains(said, "ignored--"+name+":")
	if (err != nil) != slices.Contains(refused, name) || (err == nil && !agrees) {
		t.Errorf("etcd has --%s=%s, and Kiloraft: %v\n%s", name, value, err, out)
	}
}

func TestEveryOptionMeansWhatItDoesToEtcd(t *testing.T) {
	t.Chdir(t.TempDir())
	// A member that has a cluster resolves no name.
	check(t, errors.Join(os.MkdirAll("default.etcd/member/kiloraft/table", 0o700),
		os.WriteFile("default.etcd/member/kiloraft.json", []byte(`{"fulfilled": true}`), 0o600)))
	_, all := etcdsFlags()
	all.VisitAll(func(f *flag.Flag) {
		t.Run(f.Name, func(t *testing.T) {
			for _, s := range samplesOf(f) {
				asFlag(t, f.Name, s.text)
				asVariable(t, f.Name, s.text)
				inFile(t, f.Name, fileWith(f.Name, s.yaml))
			}
		})
	})
}

func asFlag(t *testing.T, name, text string) {
	_, set := etcdsFlags()
	check(t, set.Parse([]string{"-" + name + "=" + text}))
	expect(t, name, set.Lookup(name).Value.String(), "-"+name+"="+text)
}

func asVariable(t *testing.T, name, text string) {
	_, set := etcdsFlags()
	t.Setenv(flags.FlagToEnv("ETCD", name), text)
	defer os.Unsetenv(flags.FlagToEnv("ETCD", name))
	check(t, flags.SetFlagsFromEnv(nil, "ETCD", set))
	if flags.IsSet(set, name) {
		expect(t, name, set.Lookup(name).Value.String())
	}
}

func inFile(t *testing.T, name, content string) {
	if content == "" {
		return
	}
	check(t, os.WriteFile("etcd.yml", []byte("log-level: error\n"+content), 0o600))
	read, err := embed.ConfigFromFile("etcd.yml")
	check(t, err)
	bound, set := etcdsFlags()
	*bound = *read
	value := set.Lookup(name).Value.String()
	if list := lists(read)[name]; list != nil {
		value = strings.Join(*list, ",")
	} else if name == embed.ServerFeatureGateFlagName {
		value = read.ServerFeatureGate.String()
	}
	expect(t, name, value, "--config-file=etcd.yml")
}
