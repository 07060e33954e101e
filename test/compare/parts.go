package main

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
)

const (
	defaultParts = "put,get,reads,scan,guarded,calls,json,backup,kubernetes,list,distance,watch,overload,idle"
	// startAndStop is about how long these take for a cluster.
	startAndStop = 20 * time.Second
)

// parts are measured and printed in this order.
var parts = []part{{
	name: workloadsPart,
	takes: func(c *config) (total time.Duration) {
		for _, s := range c.allSystems() {
			total += startAndStop + times(len(c.measurements(s)), c.warmup()+c.duration+300*time.Millisecond)
		}
		return times(c.rounds, total)
	},
	measure: everyRound((*config).allSystems, (*config).turn),
	tables:  func(r *report) []table { return []table{r.loadTable()} },
}, {
	name: "guarded",
	flags: func(c *config, f *flags) {
		bounded(f, &c.guarded.keys, "guarded-keys", 10_000, 1000, 1_000_000, "the part guarded updates `N` different keys")
	},
	takes: func(c *config) time.Duration {
		return times(c.rounds*len(c.allSystems()), startAndStop/2+times(len(c.guarded.clients), c.warmup()+c.duration))
	},
	measure: everyRound((*config).allSystems, (*config).measureGuarded),
	tables:  func(r *report) []table { return []table{r.guardedTable(), r.binariesTable()} },
}, {
	name:    "calls",
	flags:   (*config).addCallsFlags,
	takes:   (*config).callsTime,
	measure: (*config).measureCalls,
	tables:  func(r *report) []table { return []table{r.Calls.ratios("median of a call, ms")} },
}, {
	name: "json",
	takes: func(c *config) time.Duration {
		figures := len(c.guarded.clients) * len(jsonWorkloads)
		return times(c.rounds*len(c.jsonSystems()), startAndStop+times(figures, c.warmup()+c.duration))
	},
	measure: everyRound((*config).jsonSystems, (*config).measureJSON),
}, {
	name:    "backup",
	takes:   func(c *config) time.Duration { return startAndStop + times(4*c.rounds, c.duration+backupStartTime) },
	measure: (*config).measureBackupCost,
	tables:  func(r *report) []table { return []table{r.backupTable()} },
}, {
	name: "kubernetes",
	flags: func(c *config, f *flags) {
		bounded(f, &c.kubernetesNodes, "kubernetes-nodes", 5000, 50, 1_000_000,
			"`N` nodes of Kubernetes: the common size, the start of the search, and the load of survive")
	},
	takes: func(c *config) time.Duration {
		return c.pairsTime(startAndStop + (searchSteps+2)*(c.kubernetesStep()+c.duration))
	},
	measure: inPairs((*config).measureKubernetes),
	tables:  func(r *report) []table { return []table{r.Kubernetes.sideBySide("Kubernetes")} },
}, {
	name:    "list",
	takes:   func(c *config) time.Duration { return c.pairsTime(startAndStop) },
	measure: inPairs((*config).measureList),
	tables: func(r *report) []table {
		return []table{r.List.sideBySide("lists of " + words.Count(listKeys) + " keys")}
	},
}, {
	name: "distance",
	flags: func(c *config, f *flags) {
		bounded(f, &c.roundTrip, "round-trip", 80*time.Millisecond, time.Millisecond, time.Second,
			"the part distance has this `DURATION` between nodes, and the part standby between clusters")
		bounded(f, &c.distanceMembers, "distance-members", clusterNodes, clusterNodes, 7,
			"the part distance has `N` nodes, which are all voters: 3, 5 or 7")
		f.finish("distance-members", func() error {
			return checkChoices([]string{strconv.Itoa(c.distanceMembers)}, []string{"3", "5", "7"})
		})
	},
	takes:   func(c *config) time.Duration { return c.pairsTime(times(c.distanceMembers, distanceNodeTime)) },
	measure: inPairs((*config).measureDistance),
	tables: func(r *report) []table {
		return []table{r.distanceTable(), r.CutOff.sideBySide("on a node that is cut off")}
	},
}, {
	name: "slow-disk",
	flags: func(c *config, f *flags) {
		bounded(f, &c.diskDelay, "disk-delay", 2*time.Millisecond, time.Microsecond, time.Second,
			"the part slow-disk adds `DURATION` to each read or sync")
	},
	needs:   func(*config) error { return checkStrace() },
	takes:   func(c *config) time.Duration { return c.pairsTime(3*startAndStop + 6*c.duration) },
	measure: inPairs((*config).measureSlowDisk),
	tables:  func(r *report) []table { return []table{r.SlowDisk.sideBySide("slow disk")} },
}, {
	name:    "everyday",
	flags:   (*config).addEverydayFlags,
	takes:   (*config).everydayTime,
	measure: (*config).measureEveryday,
	tables:  func(r *report) []table { return []table{r.Everyday.ratios("everyday")} },
}, {
	name: "sustained",
	flags: func(c *config, f *flags) {
		f.numbers(&c.sustained.nodes, "sustained-nodes", "1000,5000,10000,15000,20000,30000", 1, 1_000_000,
			"the part sustained runs these `NUMBERS` of nodes")
		bounded(f, &c.sustained.duration, "sustained-time", 2*time.Minute, 20*time.Second, 24*time.Hour,
			"each for `DURATION`, of which half is kv.retention")
		f.Func("sustained-from", "measure nothing, and report the part sustained from these `FILES` of -o json", func(text string) error {
			c.sustained.reports = append(c.sustained.reports, strings.Split(text, ",")...)
			return nil
		})
		bounded(f, &c.sustained.podsPerNode, "sustained-pods", 5, 0, 1000, "with `N` standing pods for each node")
	},
	needs: func(c *config) error { return c.sustained.checkMachine() },
	takes: func(c *config) time.Duration {
		return c.pairsTime(times(len(c.sustained.nodes), startAndStop+c.sustained.duration))
	},
	measure: (*config).measureSustained,
	tables:  func(r *report) []table { return []table{r.sustainedTable()} },
}, {
	name:    "standby",
	flags:   (*config).addStandbyFlags,
	needs:   func(c *config) error { return c.standby.checkMachine() },
	takes:   (*config).standbyTime,
	measure: once((*config).standbySources, (*config).measureStandby),
	tables:  func(r *report) []table { return []table{r.standbyTable()} },
}, {
	name: "watch",
	flags: func(c *config, f *flags) {
		f.choices(&c.watchSteps, "watch", watchStepNames(), "measure these `STEPS` of the part watch")
		bounded(f, &c.watchEvents, "watch-events", 1_000_000, 1, 10_000_000, "catch up from `N` events ago")
	},
	takes:   func(c *config) time.Duration { return times(len(c.systems())*len(c.watchSteps), 12*c.duration) },
	measure: once((*config).systems, (*config).measureWatches),
	tables:  func(r *report) []table { return []table{r.watchTable()} },
}, {
	name:    "overload",
	flags:   (*config).addOverloadFlags,
	takes:   (*config).overloadTime,
	measure: (*config).measureOverload,
	tables:  func(r *report) []table { return []table{r.overloadTable()} },
}, {
	name: "idle",
	flags: func(c *config, f *flags) {
		f.numbers(&c.idleShards, "idle-shards", "1,100,1000,10000", 1, 10_000,
			"measure idle clusters with these `NUMBERS` of shards")
	},
	takes:   func(c *config) time.Duration { return times(1+len(c.idleShards), startAndStop+settleTime+idleTime) },
	measure: once(func(c *config) []system { return c.etcdAnd(c.idleShards) }, (*config).measureIdle),
	tables:  func(r *report) []table { return []table{r.idleTable()} },
}, {
	name: "groups",
	flags: func(c *config, f *flags) {
		f.choices(&c.groups.steps, "groups", []string{putsStep, lagStep, deathStep}, "measure these `STEPS` of the part groups")
		f.numbers(&c.groups.shards, "groups-shards", "1,48,1000,10000", 1, 10_000, "with these `NUMBERS` of shards")
		f.numbers(&c.groups.rates, "groups-rates", "0,2000", 0, 1_000_000, "at these `RATES` of puts per second; 0 is full load")
		bounded(f, &c.groups.puts, "groups-puts", 500_000, 1000, 100_000_000, "over `N` puts")
	},
	takes:   (*config).groupsTime,
	measure: (*config).measureGroups,
	tables:  (*report).groupsTables,
}, {
	name: "faults",
	flags: func(c *config, f *flags) {
		f.text("faults", faultNames(), "the part faults injects these `FAULTS`", func(text string) (err error) {
			c.faults.chosen, err = chooseFaults(text)
			return err
		})
		bounded(f, &c.faults.duration, "fault-duration", 20*time.Second, 2*servingWindow, time.Hour, "each for `DURATION`")
		bounded(f, &c.faults.atOnce, "faults-at-once", 2, 1, 100, "into `N` clusters at a time")
	},
	takes: func(c *config) time.Duration {
		stores := len(c.pair())
		if c.withRelease(false) {
			stores++
		}
		return times(stores, c.faults.expectedTime())
	},
	measure: (*config).measureFaults,
	tables:  func(r *report) []table { return []table{r.faultsTable()} },
}, {
	name:    "conditions",
	flags:   (*config).addConditionsFlags,
	takes:   (*config).conditionsTime,
	measure: (*config).measureConditions,
	tables:  func(r *report) []table { return []table{r.Conditions.table(), r.Conditions.unavailableTable()} },
}, {
	name:    "transactions",
	flags:   (*config).addTransactionsFlags,
	takes:   (*config).transactionsTime,
	measure: (*config).measureTransactions,
	tables:  func(r *report) []table { return r.Transactions.tables() },
}, {
	name: "delete",
	flags: func(c *config, f *flags) {
		d := &c.deletes
		bounded(f, &d.keys, "delete-keys", 1_000_000, 1000, 20_000_000, "the part delete deletes a range of `N` keys")
		bounded(f, &d.shards, "delete-shards", 48, 2, 1000, "in `N` shards of Kiloraft")
		bounded(f, &d.rate, "delete-rate", 1000, 1, 1_000_000, "while other keys get `N` puts per second")
		bounded(f, &d.leasedKeys, "delete-leased-keys", 100_000, 1, 20_000_000, "and then revokes a lease with `N` keys")
	},
	takes: func(c *config) time.Duration {
		return c.pairsTime(startAndStop + c.duration + times(c.deletes.keys+c.deletes.leasedKeys, time.Second/fillKeysPerSecond))
	},
	measure: inPairs((*config).measureDeletes),
	tables:  func(r *report) []table { return []table{r.Delete.sideBySide("delete")} },
}, {
	name:    "long-txn",
	takes:   func(c *config) time.Duration { return c.pairsTime(startAndStop + 15*time.Second) },
	measure: inPairs((*config).measureLongTxns),
	tables:  func(r *report) []table { return []table{r.LongTxn.sideBySide("guarded puts in one transaction")} },
}, {
	name: "expiry",
	flags: func(c *config, f *flags) {
		bounded(f, &c.expiryTime, "expiry-time", 5*time.Minute, 30*time.Second, 24*time.Hour,
			"the part expiry writes keys with a TTL for `DURATION`")
	},
	takes: func(c *config) time.Duration {
		return times(len(c.allSystems()), startAndStop+expiryPeakTime+c.expiryTime)
	},
	measure: once((*config).allSystems, (*config).measureExpiry),
	tables:  func(r *report) []table { return []table{r.expiryTable()} },
}, {
	name: "merge",
	flags: func(c *config, f *flags) {
		bounded(f, &c.mergeShards, "merge-shards", 1000, shrunkShards, 10_000, "the part merge begins with `N` shards")
	},
	takes:   func(*config) time.Duration { return startAndStop + 2*time.Minute },
	measure: (*config).measureMerges,
	tables:  func(r *report) []table { return []table{r.mergeTable()} },
}, {
	name:    "operations",
	flags:   (*config).addOperationsFlags,
	needs:   func(c *config) error { return c.operations.checkMachine() },
	takes:   func(c *config) time.Duration { return c.operations.expectedTime() },
	measure: (*config).measureOperations,
	tables:  func(r *report) []table { return []table{r.operationsTable()} },
}, {
	name: "restore",
	needs: func(c *config) error {
		return checkSpace("restore", c.large.bytes()*(clusterNodes+1)/clusterNodes) // and the repository
	},
	takes: func(c *config) time.Duration {
		return 4*startAndStop + times(4*c.rounds, c.duration) + times(2*c.large.bytes()/fillBytesPerSecond, time.Second)
	},
	measure: (*config).measureRestore,
}, {
	name:    "growth",
	flags:   (*config).addGrowthFlags,
	needs:   (*config).checkGrowthSpace,
	takes:   (*config).growthTime,
	measure: (*config).measureGrowth,
	tables:  func(r *report) []table { return []table{r.growthTable()} },
}, {
	name: "large",
	flags: func(c *config, f *flags) {
		bounded(f, &c.large.keys, "large-keys", 2_600_000, 1000, 1_000_000_000, "the parts large and restore fill `N` keys")
		bounded(f, &c.large.valueBytes, "large-bytes", 4096, 1, 1<<20,
			"with values of `N` bytes; etcd gets "+strconv.Itoa(smallValueBytes))
	},
	needs: func(c *config) error { return checkSpace("large", c.large.bytes()) },
	takes: func(c *config) time.Duration {
		fill := times(c.large.bytes()/fillBytesPerSecond, time.Second)
		return times(len(c.largeRuns()), 3*startAndStop+fill)
	},
	measure: once((*config).largeRuns, func(c *config, ctx context.Context, r *report, s system) error {
		return withCluster(ctx, s, func(cluster *cluster) error { return (&largeTurn{c, &r.Large, s, cluster}).measure(ctx) })
	}),
	tables: func(r *report) []table { return []table{r.Large.ratios("large")} },
}, {
	name: "survive",
	flags: func(c *config, f *flags) {
		s := &c.survive
		bounded(f, &s.objects, "survive-objects", 10_000_000, 1, 900_000_000, "the part survive loads `N` objects")
		bounded(f, &s.valueBytes, "survive-bytes", 256, 32, 1<<20, "of `N` bytes each")
		bounded(f, &s.downtime, "survive-downtime", 30*time.Second, 0, time.Hour, "and starts the killed node again after `DURATION`")
	},
	needs: func(c *config) error {
		return checkSpace("survive", uint64(c.survive.objects)*uint64(standingKeyBytes+c.survive.valueBytes))
	},
	takes: func(c *config) time.Duration {
		fill := times(c.survive.objects, time.Second/fillKeysPerSecond)
		return times(len(c.pair()), startAndStop+2*c.kubernetesStep()+2*c.survive.downtime+fill)
	},
	measure: once((*config).pair, func(c *config, ctx context.Context, r *report, s system) error {
		return withCluster(ctx, s, func(cluster *cluster) error { return c.measureSurvival(ctx, r, s, cluster) })
	}),
	tables: func(r *report) []table { return []table{r.Survive.sideBySide("a node is killed")} },
}}
