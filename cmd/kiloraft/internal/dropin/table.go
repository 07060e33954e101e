package dropin

import (
	"iter"
	"strings"
)

// treatment is what becomes of a flag.
type treatment string

const (
	honoured treatment = "honoured"
	ignored  treatment = "ignored"              // and logged
	refused  treatment = "refused"              // unless its value is empty, false or the default
	leftOver treatment = "refused without data" // and otherwise ignored, as by etcd
	own      treatment = "Kiloraft's own"
)

// row is flags with one treatment.
type row struct {
	treatment treatment
	// flags are separated by spaces. NAME=VALUE has a default. NAME? is a boolean, NAME# a number, NAME~ a duration.
	flags string
	// note says what the flags do here, or what to do instead.
	note string
}

// table has every flag of etcd 3.4 to 3.7. Each may also be written with the prefix "experimental-", which etcd has
// dropped from many of them.
var table = []row{
	{honoured, "name=default data-dir config-file version?", ""},
	{honoured, "listen-client-urls=http://localhost:2379 listen-client-http-urls advertise-client-urls",
		"all serve gRPC and HTTP, but without the gateway the second is like --listen-metrics-urls; " +
			"unix:// and unixs:// work"},
	{honoured, "listen-peer-urls=http://localhost:2380 initial-advertise-peer-urls",
		"the cluster port; members call the first advertised URL, and only the one that serves it is opened"},
	{honoured, "feature-gates set-member-localaddr?", "of the gates only SetMemberLocalAddr; the others are logged"},
	{honoured, "listen-metrics-urls", "metrics and health checks, without a user"},
	{honoured, "initial-cluster initial-cluster-state=new initial-cluster-token=etcd-cluster",
		"saved at the first start; later the list only finds members that have moved"},
	{honoured, "discovery-srv discovery-srv-name", "in place of --initial-cluster, until the member has a cluster"},
	{honoured, "wal-dir", "a takeover reads etcd's log there; Kiloraft's own log is in --data-dir"},
	{honoured, "max-learners#=1", ""},
	{honoured, "force-new-cluster?", "[once](../operating/recovering.md#members-of-kiloraft-etcd), not at each start"},
	{honoured, "cert-file key-file auto-tls? trusted-ca-file client-cert-auth? client-crl-file " +
		"client-cert-allowed-hostname enable-grpc-gateway?=true", ""},
	{honoured, "tls-min-version tls-max-version cipher-suites", "for clients; members speak TLS 1.3"},
	{honoured, "peer-cert-file peer-key-file peer-client-cert-file peer-client-key-file peer-trusted-ca-file " +
		"peer-client-cert-auth? peer-crl-file peer-cert-allowed-cn peer-cert-allowed-hostname " +
		"peer-skip-client-san-verification? peer-auto-tls?", ""},
	{honoured, "auth-token=simple auth-token-ttl#", "the lifetime sets auth.token_ttl at each start, and counts from " +
		"a token's last use; the keys of jwt are not used, and jwt without priv-key is refused; " +
		"with an empty --auth-token no password logs in"},
	{honoured, "auto-compaction-mode=periodic auto-compaction-retention=0",
		"they set etcd.compaction at each start"},
	{honoured, "quota-backend-bytes#", "sets etcd.history_size at each start: it bounds history, and refuses no write"},
	{honoured, "watch-progress-notify-interval~", "the default is 5s"},
	{honoured, "log-level=info debug? log-format=json log-outputs=default log-output", ""},
	{honoured, "max-request-bytes# max-txn-ops#", "if they are given; Kiloraft's own limits apply, too"},
	{honoured, "warning-apply-duration~ warning-unary-request-duration~",
		"calls are [logged](../operating/slow.md#the-log) from the lower one on; the default is 300ms"},
	{honoured, "enable-pprof?", "while authentication is on, only for root"},
	{honoured, "enable-distributed-tracing? distributed-tracing-address distributed-tracing-service-name=etcd " +
		"distributed-tracing-instance-id distributed-tracing-sampling-rate#=0",
		"[one span](../operating/slow.md#traces) for each sampled call"},

	{own, "check?", "[says what a start would do](#check), and changes nothing; only on the command line"},
	{own, "memory locality audit-log", "as in `kiloraft start`; their variables begin with KILORAFT_"},
	{own, "standby?", "a new cluster is [a standby](#members-of-a-standby); also KILORAFT_STANDBY or ETCD_STANDBY"},

	{ignored, "heartbeat-interval election-timeout initial-election-tick-advance? pre-vote? snapshot-count " +
		"snapshot-catchup-entries max-snapshots max-wals raft-read-timeout raft-write-timeout " +
		"strict-reconfig-check?", "raft needs no tuning, and changes of members are always checked"},
	{ignored, "backend-batch-interval backend-batch-limit backend-bbolt-freelist-type compaction-batch-limit " +
		"compaction-sleep-interval bootstrap-defrag-threshold-megabytes memory-mlock?", "there is no bbolt"},
	{ignored, "unsafe-no-fsync?", "writes are always synced"},
	{ignored, "initial-corrupt-check? corrupt-check-time compact-hash-check-enabled? " +
		"compact-hash-check-time enable-lease-checkpoint? enable-lease-checkpoint-persist? downgrade-check-time " +
		"txn-mode-write-with-shared-buffer? stop-grpc-service-on-defrag?",
		"these switch parts of etcd"},
	{ignored, "grpc-keepalive-min-time grpc-keepalive-interval grpc-keepalive-timeout max-concurrent-streams " +
		"socket-reuse-port? socket-reuse-address?", "connections have Kiloraft's own bounds"},
	{ignored, "cors", "pages of other origins are always refused"},
	{ignored, "bcrypt-cost self-signed-cert-validity client-cert-file client-key-file",
		"the cost of hashes is fixed, and the gateway needs no certificate"},
	{ignored, "metrics", "all metrics are served, as with extensive; so the alert etcdGRPCRequestsSlow can fire"},
	{ignored, "logger log-package-levels enable-log-rotation? log-rotation-config-json",
		"there is one logger, and it appends; rotate with copytruncate"},
	{ignored, "v2-deprecation discovery-fallback discovery-proxy discovery-dial-timeout discovery-request-timeout " +
		"discovery-keepalive-time discovery-keepalive-timeout discovery-insecure-transport? " +
		"discovery-insecure-skip-tls-verify? discovery-cert discovery-key discovery-cacert discovery-user " +
		"discovery-password proxy-failure-wait proxy-refresh-interval proxy-dial-timeout proxy-write-timeout " +
		"proxy-read-timeout", "they tune what is refused"},
	{ignored, "cluster-active-size cluster-remove-delay cluster-sync-interval config force? max-result-buffer " +
		"max-retry-attempts peer-heartbeat-interval peer-election-timeout retry-interval snapshot? v? vv? " +
		"test.coverprofile test.outputdir", "etcd ignores them, too"},
	{ignored, "enable-v2? enable-v2v3", "requests of the API v2 fail"},

	{refused, "host-whitelist=*", "requests of browsers are checked against the advertised hosts; leave the flag out"},
	{leftOver, "discovery discovery-endpoints discovery-token", "use --initial-cluster or --discovery-srv"},
	{refused, "proxy=off", "give clients the members' URLs, or run etcd's grpc-proxy"},
}

// definition is one flag of the table.
type definition struct {
	*row
	name, fallback            string
	boolean, number, duration bool
}

// definitions returns the flags of a row.
func (r *row) definitions() iter.Seq[definition] {
	return func(yield func(definition) bool) {
		for field := range strings.FieldsSeq(r.flags) {
			d := definition{row: r}
			d.name, d.fallback, _ = strings.Cut(field, "=")
			d.name, d.number = strings.CutSuffix(d.name, "#")
			d.name, d.duration = strings.CutSuffix(d.name, "~")
			if d.name, d.boolean = strings.CutSuffix(d.name, "?"); d.boolean && d.fallback == "" {
				d.fallback = "false"
			}
			if !yield(d) {
				return
			}
		}
	}
}

const experimental = "experimental-"

// byName has the flags under all their names.
func byName() map[string]definition {
	all := map[string]definition{}
	for i := range table {
		for d := range table[i].definitions() {
			all[d.name], all[experimental+d.name] = d, d
		}
	}
	return all
}
