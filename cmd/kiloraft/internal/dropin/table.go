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
	// note says what the flags do here, or what to do instead. The notes of honoured and own flags are Markdown for
	// the manual. The others appear in errors and in the output of --check.
	note string
}

// table has every flag of etcd 3.4 to 3.7. Each may also be written with the prefix "experimental-", which etcd has
// dropped from many of them.
var table = []row{
	{honoured, "name=default data-dir config-file version?", ""},
	{honoured, "listen-client-urls=http://localhost:2379 listen-client-http-urls advertise-client-urls",
		"All client URLs serve gRPC and HTTP, and can use `unix://` or `unixs://`. If the JSON gateway is " +
			"disabled, `--listen-client-http-urls` behaves like `--listen-metrics-urls`."},
	{honoured, "listen-peer-urls=http://localhost:2380 initial-advertise-peer-urls",
		"Members connect only to the first advertised URL, so Kiloraft opens only the corresponding listen " +
			"URL. See [The peer port](../etcd/replacing.md#the-peer-port)."},
	{honoured, "feature-gates set-member-localaddr?",
		"Only the `SetMemberLocalAddr` feature gate is supported. Other gates are logged and ignored."},
	{honoured, "listen-metrics-urls",
		"These URLs serve metrics and health checks without requiring a login."},
	{honoured, "initial-cluster initial-cluster-state=new initial-cluster-token=etcd-cluster",
		"The values are saved at the first start. After that, `--initial-cluster` is used only to locate " +
			"members whose addresses have changed."},
	{honoured, "discovery-srv discovery-srv-name",
		"DNS discovery replaces `--initial-cluster`, and is used only to bootstrap or join a cluster."},
	{honoured, "wal-dir",
		"The takeover reads etcd's WAL from this directory. Kiloraft keeps its own WAL in `--data-dir`."},
	{honoured, "max-learners#=1", ""},
	{honoured, "election-timeout#=1000",
		"A silent leader [is kept](../operating/failover.md#setting-the-election-timeout) for at least this long. " +
			"Other members lose their shards sooner. Members can use different values."},
	{honoured, "force-new-cluster?",
		"The flag [takes effect once](../operating/recovering.md#members-of-kiloraft-etcd), even if you leave " +
			"it set across restarts."},
	{honoured, "cert-file key-file auto-tls? trusted-ca-file client-cert-auth? client-crl-file " +
		"client-cert-allowed-hostname enable-grpc-gateway?=true", ""},
	{honoured, "tls-min-version tls-max-version cipher-suites",
		"These flags apply to client connections. Peer connections always use TLS 1.3."},
	{honoured, "peer-cert-file peer-key-file peer-client-cert-file peer-client-key-file peer-trusted-ca-file " +
		"peer-client-cert-auth? peer-crl-file peer-cert-allowed-cn peer-cert-allowed-hostname " +
		"peer-skip-client-san-verification? peer-auto-tls?", ""},
	{honoured, "auth-token=simple auth-token-ttl#",
		"Kiloraft issues [its own tokens](../operating/users.md#tokens), whose TTL is measured from their " +
			"last use. The TTL from these flags is copied to the `auth.token_ttl` setting at every start. The " +
			"`jwt` type requires `priv-key`, although the signing keys are not used. An empty `--auth-token` " +
			"disables password authentication."},
	{honoured, "auto-compaction-mode=periodic auto-compaction-retention=0",
		"These flags update the `etcd.compaction` setting at every start."},
	{honoured, "quota-backend-bytes#",
		"Unlike in etcd, reaching the quota does not block writes. Kiloraft discards the oldest history " +
			"instead. The flag updates the `etcd.history_size` setting at every start."},
	{honoured, "watch-progress-notify-interval~",
		"The default is 5 seconds."},
	{honoured, "log-level=info debug? log-format=json log-outputs=default log-output", ""},
	{honoured, "max-request-bytes# max-txn-ops#",
		"These limits are enforced only if you set them. They cannot raise [Kiloraft's own " +
			"limits](../etcd/differences.md#limits)."},
	{honoured, "warning-apply-duration~ warning-unary-request-duration~",
		"The lower of the two values is the threshold for [logging slow " +
			"requests](../operating/slow.md#the-log). The default is 300 ms."},
	{honoured, "grpc-keepalive-min-time~ grpc-keepalive-interval~ grpc-keepalive-timeout~",
		"An unresponsive client is disconnected after the interval plus the timeout. Even with higher values, " +
			"clients can ping every 5 seconds, and idle clients are pinged after 20 seconds."},
	{honoured, "enable-pprof?",
		"When authentication is enabled, profiling requires the root role."},
	{honoured, "enable-distributed-tracing? distributed-tracing-address distributed-tracing-service-name=etcd " +
		"distributed-tracing-instance-id distributed-tracing-sampling-rate#=0",
		"Each sampled request produces [one span](../operating/slow.md#traces)."},

	{own, "check?",
		"This flag performs a [dry run](../etcd/migrating.md#check). You can set it only on the command line."},
	{own, "memory locality audit-log store-key-file",
		"These flags work as in `kiloraft start`. Their environment variables use the `KILORAFT_` prefix. " +
			"You can also set `ETCD_LOCALITY`."},
	{own, "standby?",
		"This flag bootstraps a new cluster as a [standby](../etcd/replacing.md#members-of-a-standby). You can also set " +
			"`KILORAFT_STANDBY` or `ETCD_STANDBY`."},
	{own, "skip-v2-keys?",
		"This flag lets a takeover leave behind the keys that were written through the v2 API. You can also set " +
			"`KILORAFT_SKIP_V2_KEYS`."},

	{ignored, "heartbeat-interval initial-election-tick-advance? pre-vote? snapshot-count " +
		"snapshot-catchup-entries max-snapshots max-wals raft-read-timeout raft-write-timeout " +
		"strict-reconfig-check?", "raft needs no tuning, and changes of members are always checked"},
	{ignored, "backend-batch-interval backend-batch-limit backend-bbolt-freelist-type compaction-batch-limit " +
		"compaction-sleep-interval bootstrap-defrag-threshold-megabytes memory-mlock?", "Kiloraft does not use bbolt"},
	{ignored, "unsafe-no-fsync?", "writes are always synced"},
	{ignored, "initial-corrupt-check? corrupt-check-time compact-hash-check-enabled? " +
		"compact-hash-check-time enable-lease-checkpoint? enable-lease-checkpoint-persist? downgrade-check-time " +
		"txn-mode-write-with-shared-buffer? stop-grpc-service-on-defrag?",
		"the flag controls etcd internals that Kiloraft does not have"},
	{ignored, "max-concurrent-streams socket-reuse-port? socket-reuse-address?",
		"Kiloraft applies its own connection limits"},
	{ignored, "cors", "cross-origin requests are always rejected"},
	{ignored, "bcrypt-cost self-signed-cert-validity client-cert-file client-key-file",
		"the password hashing cost is fixed, and the gateway needs no certificate"},
	{ignored, "metrics", "all metrics are served, as with extensive; so the alert etcdGRPCRequestsSlow can fire"},
	{ignored, "logger log-package-levels enable-log-rotation? log-rotation-config-json",
		"there is one logger, and it appends; rotate with copytruncate"},
	{ignored, "v2-deprecation discovery-fallback discovery-proxy discovery-dial-timeout discovery-request-timeout " +
		"discovery-keepalive-time discovery-keepalive-timeout discovery-insecure-transport? " +
		"discovery-insecure-skip-tls-verify? discovery-cert discovery-key discovery-cacert discovery-user " +
		"discovery-password proxy-failure-wait proxy-refresh-interval proxy-dial-timeout proxy-write-timeout " +
		"proxy-read-timeout", "the flag tunes an unsupported feature"},
	{ignored, "cluster-active-size cluster-remove-delay cluster-sync-interval config force? max-result-buffer " +
		"max-retry-attempts peer-heartbeat-interval peer-election-timeout retry-interval snapshot? v? vv? " +
		"test.coverprofile test.outputdir", "etcd ignores it too"},
	{ignored, "enable-v2? enable-v2v3", "v2 API requests fail"},

	{refused, "host-whitelist=*", "browser requests are checked against the advertised hosts; remove the flag"},
	{leftOver, "discovery discovery-endpoints discovery-token", "use --initial-cluster or --discovery-srv"},
	{refused, "proxy=off", "point clients at the members' URLs, or run etcd's grpc-proxy"},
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
