package main

import (
	"fmt"
	"os"
	"slices"
	"text/tabwriter"
	"time"
)

// report is the result of a run.
type report struct {
	cfg          config
	workload     *workload // nil: the workload did not start
	backup       *backup   // nil: the run has none
	availability *availability
	healing      time.Duration // time from healing the last fault until the cluster was healthy
	shards       int           // whose replicas were compared
	merges       int
	histories    int
	unknown      int
}

// print prints the result, with all failures.
func (r *report) print(fs *failures, took time.Duration) {
	if r.workload != nil {
		r.table()
		all, acknowledged := r.workload.uniqueWrites.count()
		fmt.Printf("operations: %d done, %d undetermined, %d refused or unanswered; of keys written once: %d of %d writes acknowledged, %d of them lost\n",
			r.workload.done.Load(), r.workload.undetermined.Load(), r.workload.refused.Load(), acknowledged, all, r.workload.uniqueWrites.lost)
		fmt.Printf("through etcd's API: %d writes and %d reads done\n", r.workload.etcdWrites.Load(), r.workload.etcdReads.Load())
		if old := r.workload.old; old != nil {
			fmt.Printf("through the client of %s: %d operations done, %d of them transfers\n", r.cfg.old.Commit, old.operations.Load(), old.transfers.Load())
		}
		b := &r.workload.bank
		fmt.Printf("accounts: %d transfers done, %d undetermined, %d conflicts; the total was checked %d times\n", b.transfers.Load(), b.undetermined.Load(), b.conflicts.Load(), b.audits.Load())
		deletes, revokes := r.largeDeletes()
		fmt.Printf("large deletes: %d of a range, %d of a lease; %d answers and %d scans compared with their events; at least %d merges\n",
			deletes, revokes, len(r.workload.largeDeletes.answered), len(r.workload.largeDeletes.counts), r.merges)
		fmt.Printf("watchers: %d, the first with %d events\n", r.workload.watcherCount(), r.workload.watchers.mirrors[0].events)
		if r.cfg.shards > 0 {
			fmt.Println(&r.workload.busy)
		}
		if b := r.backup; b != nil {
			fmt.Printf("backup: %d faults of its processes; all keys were read %d times, and %d of these revisions restored\n", b.faults, len(b.reads)+1, b.restored)
		}
		fmt.Printf("healthy again after %v; replicas of %d shards compared; %v in all\n", r.healing.Round(10*time.Millisecond), r.shards, took.Round(time.Second))
	}
	for _, text := range fs.messages {
		fmt.Printf("FAILED: %s\n", text)
	}
}

// largeDeletes returns how many the events have: of ranges, and of leases.
func (r *report) largeDeletes() (deletes, revokes int) {
	h := &r.workload.watchers.mirrors[0].ranges
	return h.countLarge(deletedRange), h.countLarge(leasedRange)
}

// table prints the effect of each kind of fault.
func (r *report) table() {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "\nfault\tcount\tlongest unavailable\tof one range\t")
	row := func(t unavailability) {
		fmt.Fprintf(w, "%s\t%d\t%.2f s\t%.2f s\t\n", t.kind, t.count, t.all.Seconds(), t.one.Seconds())
	}
	for _, t := range r.availability.byKind(kinds()) {
		if t.count > 0 {
			row(t)
		}
	}
	row(r.availability.total())
	_ = w.Flush()
	fmt.Println()
}

// kinds returns all kinds of faults, in the order of the tables.
func kinds() (names []string) {
	for _, f := range slices.Concat(processFaults, networkFaults, lastingFaults, operatorActions, mergeActions) {
		if !slices.Contains(names, f.kind) {
			names = append(names, f.kind)
		}
	}
	return names
}

// summary returns the last line of the output.
func (r *report) summary(ok bool) string {
	verdict := "FAILED"
	if ok {
		verdict = "ok"
	}
	if r.workload == nil {
		return fmt.Sprintf("%s: duration=%v seed=%d nodes=%d %s", r.cfg.target(), r.cfg.duration, r.cfg.seed, r.cfg.nodes, verdict)
	}
	done := r.workload.done.Load()
	ops := done + r.workload.undetermined.Load() + r.workload.refused.Load()
	total := r.availability.total()
	deletes, revokes := r.largeDeletes()
	return fmt.Sprintf("%s: duration=%v seed=%d nodes=%d faults=%d ops=%d success=%.2f%% histories=%d unknown=%d transfers=%d conflicts=%d audits=%d large_deletes=%d merges=%d longest_unavailable=%.2fs of_one_range=%.2fs %s",
		r.cfg.target(), r.cfg.duration, r.cfg.seed, r.cfg.nodes, total.count, ops, 100*float64(done)/float64(max(ops, 1)), r.histories, r.unknown,
		r.workload.bank.transfers.Load(), r.workload.bank.conflicts.Load(), r.workload.bank.audits.Load(), deletes+revokes, r.merges, total.all.Seconds(), total.one.Seconds(), verdict)
}
