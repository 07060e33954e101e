package e2e

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"

	"github.com/kiloraft/kiloraft/meta/catalog"
)

var update = flag.Bool("update", false, "write the tables of the reference pages")

// generatedBelow divides a reference page. What follows it is generated.
const generatedBelow = "<!-- make generate writes the rest of this page. -->\n"

// TestManualReference fails if a reference page differs from the code. With -update it writes the pages.
func TestManualReference(t *testing.T) {
	for name, tables := range map[string]string{"settings.md": settingsTable(), "metrics.md": metricsTables(scrapeAllMetrics(t))} {
		file := filepath.Join(moduleRoot, "docs/reference", name)
		head, old, _ := strings.Cut(readFile(t, file), generatedBelow)
		if *update {
			writeFile(t, file, head+generatedBelow+tables)
		} else if old != tables {
			t.Errorf("%s is stale: run make generate", file)
		}
	}
}

func settingsTable() string {
	table := "\n| Setting | Default | Allowed values | Description |\n|---|---|---|---|\n"
	for _, s := range catalog.Settings() {
		allowed := s.Format(s.Min) + " to " + s.Format(s.Max)
		if s.Kind == catalog.SettingBoolean || s.Kind == catalog.SettingText {
			allowed = s.Allowed()
		} else if s.Off {
			allowed = "0, or " + allowed
		} else if s.Kind == catalog.SettingInteger && s.Max-s.Min < listedValuesMax {
			allowed = acceptedValues(s)
		}
		table += fmt.Sprintf("| `%s` | %s | %s | %s |\n", s.Name, s.Format(s.Default), allowed, s.Doc)
	}
	return table
}

// listedValuesMax is the size of the largest range whose values are listed one by one.
const listedValuesMax = 8

// acceptedValues lists the values that a setting accepts. Its range may have gaps.
func acceptedValues(s catalog.Setting) string {
	var values []string
	for v := s.Min; v <= s.Max; v++ {
		if _, err := s.Parse(s.Format(v)); err == nil {
			values = append(values, s.Format(v))
		}
	}
	last := len(values) - 1
	return strings.Join(values[:last], ", ") + " or " + values[last]
}

// scrapeAllMetrics returns /metrics of a node that has certificates and a port for etcd's clients, has served etcd's API, and has a
// limit whose prefix is counted. Other nodes lack some metrics.
func scrapeAllMetrics(t *testing.T) string {
	c := startSecureClusterWith(t, 1, 1, func(dir string) []string {
		return []string{"--listen-client-urls", "https://127.0.0.1:0", "--cert-file", filepath.Join(dir, "node.crt"), "--key-file", filepath.Join(dir, "node.key")}
	})
	file := func(name string) string { return filepath.Join(c.clientCerts, name) }
	secure, err := transport.TLSInfo{TrustedCAFile: file("ca.crt"), CertFile: file("client.app.crt"), KeyFile: file("client.app.key")}.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := etcdClientOf(t, secure.Clone(), c.Nodes...).Put(t.Context(), "k", "v"); err != nil {
		t.Fatal(err)
	}
	web := http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}
	if o := c.as("ops", "limit", "set", "tenant/", "--keys", "1000", "--bytes", "1GiB", "--rate", "1000", "--timeout", "60s"); o.Code != 0 {
		t.Fatal(o.Stderr)
	}
	var text string
	c.waitFor(time.Minute, "the metrics of a quota", func() bool {
		text = scrapeMetricsAt(t, &web, "https://"+c.Nodes[0].HTTP+"/metrics")
		return strings.Contains(text, "\nkiloraft_quota_used{")
	})
	return text
}

func scrapeMetricsAt(t *testing.T, web *http.Client, url string) string {
	response, err := web.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("%s, %v: %s", response.Status, err, text)
	}
	return string(text)
}

var (
	// metricFamily matches a metric's name, help and type, and the labels of its first sample.
	metricFamily = regexp.MustCompile(`# HELP (kiloraft_\w+) (.*)\n# TYPE \w+ (\w+)\n\w+(?:\{(.*)\})?`)
	labelValue   = regexp.MustCompile(`="[^"]*"`)
)

// metricsTables keeps the order of a scrape, which is by name.
func metricsTables(scrape string) string {
	table := "\n## All metrics\n\n| Metric | Type | Labels | Description |\n|---|---|---|---|\n"
	for _, m := range metricFamily.FindAllStringSubmatch(scrape, -1) {
		name, help, kind, labels := m[1], m[2], m[3], strings.ReplaceAll(labelValue.ReplaceAllString(m[4], ""), ",", ", ")
		table += fmt.Sprintf("| `%s` | %s | %s | %s |\n", name, kind, labels, help)
	}
	return table
}
