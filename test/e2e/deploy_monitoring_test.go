package e2e

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

const (
	alertsFile     = deployDir + "prometheus-alerts.yaml"
	alertTestsFile = "testdata/prometheus-alerts-test.yaml"
	alertsPage     = "docs/operating/alerts.md"
)

type alertRule struct {
	Alert, Expr string
	Labels      struct{ Severity string }
	Annotations struct{ Summary, Runbook string }
}

func readYAML(t *testing.T, file string, into any) {
	t.Helper()
	if err := yaml.Unmarshal([]byte(readFile(t, file)), into); err != nil {
		t.Fatalf("%s: %v", file, err)
	}
}

func readAlerts(t *testing.T) (all []alertRule) {
	var file struct{ Groups []struct{ Rules []alertRule } }
	readYAML(t, alertsFile, &file)
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	if len(all) < 20 {
		t.Fatalf("only %d alerts were found", len(all))
	}
	return all
}

// promQuery is an expression of an alert or of the dashboard. text is what shows its labels: a summary, or a legend.
type promQuery struct{ where, expr, text string }

// readDashboard returns the dashboard's queries, with values in place of its variables.
func readDashboard(t *testing.T) (all []promQuery) {
	type target struct{ Name, Expr, Query, LegendFormat, TitleFormat string }
	var dashboard struct {
		Templating, Annotations struct{ List []target }
		Panels                  []struct {
			Title   string
			Targets []target
		}
	}
	if err := json.Unmarshal([]byte(readFile(t, deployDir+"grafana-dashboard.json")), &dashboard); err != nil {
		t.Fatal(err)
	}
	values := strings.NewReplacer("$job", "kiloraft", "$instance", ".*", "$__rate_interval", "1m")
	for _, v := range dashboard.Templating.List {
		if m := regexp.MustCompile(`^label_values\((.*), (\w+)\)$`).FindStringSubmatch(v.Query); m != nil {
			all = append(all, promQuery{v.Name, values.Replace(m[1]), "{{" + m[2] + "}}"})
		}
	}
	for _, a := range dashboard.Annotations.List {
		all = append(all, promQuery{a.Name, values.Replace(a.Expr), a.TitleFormat})
	}
	for _, p := range dashboard.Panels {
		for _, q := range p.Targets {
			all = append(all, promQuery{p.Title, values.Replace(q.Expr), q.LegendFormat})
		}
	}
	if len(all) < 40 {
		t.Fatalf("only %d queries were found", len(all))
	}
	return all
}

var (
	scrapedSample = regexp.MustCompile(`(?m)^(\w+)(\{.*\})? \S+$`)
	labelPair     = regexp.MustCompile(`(\w+)(=|!=|=~|!~)"((?:[^"\\]|\\.)*)"`)
	grouping      = regexp.MustCompile(`\b(?:by|on) \(([^)]*)\)`)
	// selector matches a name, its matchers, and what shows that it is a function or has a range.
	selector   = regexp.MustCompile(`\b([a-z_]\w*)(\{[^}]*\})?( *\(|\[)?`)
	shownLabel = regexp.MustCompile(`\$labels\.(\w+)|\{\{(\w+)\}\}`)
)

// scrapedLabels has the values of each label of each metric of a scrape. Prometheus adds up, job and instance.
type scrapedLabels map[string]map[string][]string

func parseScrape(scrape string) scrapedLabels {
	metrics := scrapedLabels{}
	for _, m := range scrapedSample.FindAllStringSubmatch(scrape+"\nup 1\n", -1) {
		if metrics[m[1]] == nil {
			metrics[m[1]] = map[string][]string{"job": {"kiloraft"}, "instance": {"n1"}}
		}
		for _, pair := range labelPair.FindAllStringSubmatch(m[2], -1) {
			metrics[m[1]][pair[1]] = append(metrics[m[1]][pair[1]], pair[3])
		}
	}
	return metrics
}

// problems returns what a query names and the scrape lacks. Prometheus answers such a query with nothing, and without an error.
func (metrics scrapedLabels) problems(q promQuery) (found []string) {
	labels := map[string]bool{} // of any of the query's metrics
	for _, m := range selector.FindAllStringSubmatch(grouping.ReplaceAllString(q.expr, ""), -1) {
		name, matchers, next := m[1], m[2], m[3]
		if strings.HasSuffix(next, "(") || slices.Contains([]string{"and", "or", "unless"}, name) {
			continue
		}
		if metrics[name] == nil {
			found = append(found, "there is no metric "+name)
			continue
		}
		if strings.HasSuffix(name, "_total") && next != "[" {
			found = append(found, name+" is a counter, and needs a rate")
		}
		for label := range metrics[name] {
			labels[label] = true
		}
		for _, pair := range labelPair.FindAllStringSubmatch(matchers, -1) {
			if values := metrics[name][pair[1]]; values == nil || pair[2] == "=" && !slices.Contains(values, pair[3]) {
				found = append(found, fmt.Sprintf("%s has no label for %s", name, pair[0]))
			}
		}
	}
	var named []string
	for _, m := range grouping.FindAllStringSubmatch(q.expr, -1) {
		named = append(named, strings.Split(m[1], ", ")...)
	}
	for _, m := range shownLabel.FindAllStringSubmatch(q.text, -1) {
		named = append(named, m[1]+m[2])
	}
	for _, label := range named {
		if !labels[label] {
			found = append(found, "none of its metrics has the label "+label)
		}
	}
	return found
}

func TestMonitoringNamesRealMetrics(t *testing.T) {
	metrics, queries := parseScrape(scrapeAllMetrics(t)), readDashboard(t)
	for _, a := range readAlerts(t) {
		queries = append(queries, promQuery{a.Alert, a.Expr, a.Annotations.Summary})
	}
	for _, q := range queries {
		for _, problem := range metrics.problems(q) {
			t.Errorf("%s: %s", q.where, problem)
		}
	}
	for _, wrong := range []promQuery{
		{expr: `up or kiloraft_nothing`},
		{expr: `kiloraft_leaders{shard!="1"}`},
		{expr: `rate(kiloraft_etcd_requests_total{code="Fine"}[1m])`},
		{expr: `sum by (job, node) (kiloraft_leaders)`},
		{expr: `kiloraft_elections_total > 0`},
		{expr: `kiloraft_leaders`, text: `{{ $labels.pod }}`},
		{expr: `kiloraft_leaders`, text: `{{pod}}`},
	} {
		if found := metrics.problems(wrong); len(found) != 1 {
			t.Errorf("%+v has the problems %q, want one", wrong, found)
		}
	}
}

func TestMonitoringAlertsHaveASectionAndATest(t *testing.T) {
	sections := map[string]string{}
	for _, section := range strings.Split(readFile(t, filepath.Join(moduleRoot, alertsPage)), "\n### ")[1:] {
		name, text, _ := strings.Cut(section, "\n")
		sections[name] = strings.ToLower(text)
	}
	alerts, tests := readAlerts(t), readFile(t, alertTestsFile)
	for _, a := range alerts {
		if a.Labels.Severity == "" || !strings.Contains(sections[a.Alert], a.Labels.Severity) {
			t.Errorf("%s has no section for %s with its severity, %q", alertsPage, a.Alert, a.Labels.Severity)
		}
		if want := alertsPage + "#" + strings.ToLower(a.Alert); a.Annotations.Runbook != want {
			t.Errorf("the runbook of %s is %q, want %s", a.Alert, a.Annotations.Runbook, want)
		}
		if !strings.Contains(tests, "runbook: "+a.Annotations.Runbook+"\n") {
			t.Errorf("%s fires in no test of %s", a.Alert, alertTestsFile)
		}
	}
	for name := range sections {
		if !slices.ContainsFunc(alerts, func(a alertRule) bool { return a.Alert == name }) {
			t.Errorf("%s describes %s, which has no rule", alertsPage, name)
		}
	}
}

func TestMonitoringPassesPromtool(t *testing.T) {
	cputest.Long(t)
	cputest.NeedTool(t, "promtool")
	// As recording rules, the dashboard's queries are parsed too.
	rules, rulesFile := "groups:\n- name: dashboard\n  rules:\n", filepath.Join(t.TempDir(), "dashboard.yaml")
	for i, q := range readDashboard(t) {
		rules += fmt.Sprintf("  - {record: query_%d, expr: %q}\n", i, q.expr)
	}
	writeFile(t, rulesFile, rules)
	for _, args := range [][]string{
		{"check", "config", "--syntax-only", deployDir + "prometheus.yaml"},
		{"check", "rules", alertsFile, rulesFile},
		{"test", "rules", alertTestsFile},
	} {
		if out, err := exec.Command("promtool", args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

func TestMonitoringFitsTheManifest(t *testing.T) {
	type secretKey struct{ Key string }
	var monitor struct {
		Spec struct {
			Selector struct {
				MatchLabels struct{ App string } `yaml:"matchLabels"`
			}
			Endpoints []struct {
				Port string
				TLS  struct {
					ServerName string `yaml:"serverName"`
					CA, Cert   struct{ Secret secretKey }
					KeySecret  secretKey `yaml:"keySecret"`
				} `yaml:"tlsConfig"`
			}
		}
	}
	type port struct {
		Name string
		Port int
	}
	var service struct {
		Metadata struct{ Labels struct{ App string } }
		Spec     struct{ Ports []port }
	}
	readYAML(t, deployDir+"kubernetes-monitoring.yaml", &monitor)
	readYAML(t, deployDir+"kubernetes.yaml", &service) // its first document
	endpoint := monitor.Spec.Endpoints[0]
	if monitor.Spec.Selector.MatchLabels != service.Metadata.Labels || !slices.Contains(service.Spec.Ports, port{endpoint.Port, 7401}) {
		t.Errorf("%+v does not select the HTTP port of %+v", monitor, service)
	}
	if !slices.Contains(manifestHosts(t), endpoint.TLS.ServerName) {
		t.Errorf("the nodes' certificate is not for %q", endpoint.TLS.ServerName)
	}
	ca, secret := filepath.Join(t.TempDir(), "ca"), filepath.Join(t.TempDir(), "prometheus")
	createCerts(t, "create-ca", "--certs-dir", ca)
	createCerts(t, "create-client", "prometheus", "--ca-dir", ca, "--certs-dir", secret)
	readFile(t, filepath.Join(secret, endpoint.TLS.CA.Secret.Key))
	if _, err := tls.LoadX509KeyPair(filepath.Join(secret, endpoint.TLS.Cert.Secret.Key), filepath.Join(secret, endpoint.TLS.KeySecret.Key)); err != nil {
		t.Errorf("the secret lacks what the monitor names: %v", err)
	}
}

func TestMonitoringOfTheChartIgnoresTheEtcdOfKubernetes(t *testing.T) {
	cputest.NeedTool(t, "helm")
	objects := renderChart(t, "--set monitoring.enabled=true -s templates/alerts.yaml -s templates/dashboard.yaml")
	found := regexp.MustCompile(`(?m)^[^#\n]*kube-etcd.*`).FindAllString(objects, -1)
	if found != nil || !strings.Contains(objects, `absent(up{job=~"kiloraft.*"})`) {
		t.Errorf("the chart does not select Kiloraft's jobs alone: %q", found)
	}
}
