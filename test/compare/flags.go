package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
)

// workloadClients is the default of -clients.
const workloadClients = "1,64,256,1024"

// config holds the flags.
type config struct {
	self           string // path of this program
	kiloraft, etcd string // paths of the binaries under test
	parts          []part
	workloads      []bench.Workload
	clients        []int
	shards         []int // of each Kiloraft that gets a load
	stores         []string
	release        *bool  // see withRelease
	releaseBinary  string // its path, once -last-release has built it
	binaries       []namedBinary
	memoryMiB      int
	rounds         int
	duration       time.Duration // of each figure
	keys           uint64
	json           bool
	charts         string // their folder; "": none

	kubernetesVersion kubernetes.Version // "": each part has its default

	// The flags of single parts; see their table.
	guarded         guardedConfig
	calls           callsConfig
	kubernetesNodes int
	roundTrip       time.Duration
	distanceMembers int
	diskDelay       time.Duration
	everyday        everydayConfig
	sustained       sustainedConfig
	standby         standbyConfig
	watchSteps      []string
	watchEvents     uint64
	overload        overloadConfig
	idleShards      []int
	groups          groupsConfig
	faults          faultsConfig
	conditions      conditionsConfig
	transactions    transactionsConfig
	deletes         deleteConfig
	operations      operationsConfig
	expiryTime      time.Duration
	mergeShards     int
	growth          growthConfig
	large           largeConfig
	survive         surviveConfig
}

func readFlags(args []string) (c *config, err error) {
	c = &config{}
	f := &flags{FlagSet: flag.NewFlagSet("compare", flag.ContinueOnError)}
	c.addCommonFlags(f)
	for _, p := range parts {
		if p.flags != nil {
			p.flags(c, f)
		}
	}
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	if f.NArg() > 0 {
		return nil, fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	c.self, err = os.Executable()
	for _, finish := range f.finishers {
		err = errors.Join(err, finish())
	}
	return c, err
}

func (c *config) addCommonFlags(f *flags) {
	f.StringVar(&c.kiloraft, "kiloraft", "bin/kiloraft", "path of the `BINARY` of Kiloraft")
	f.StringVar(&c.etcd, "etcd", "bin/compare-etcd", "path of the `BINARY` with etcd")
	f.text("parts", defaultParts, "measure these `PARTS`, of "+strings.Join(partNames(), ","), c.chooseParts)
	f.text("clients", "", "measure with these `NUMBERS` of clients (default "+workloadClients+
		"; for the parts guarded and json "+guardedClients+")", c.chooseClients)
	f.numbers(&c.shards, "shards", "1,48", 1, 10_000, "compare etcd with a Kiloraft for each of these `NUMBERS` of shards")
	f.choices(&c.stores, "stores", []string{"etcd", "kiloraft"},
		"measure these `STORES` in the workloads, the parts guarded, groups and expiry, and those that compare etcd with one Kiloraft")
	f.BoolFunc("last-release", "also measure the last release, built from the git history, where -binary applies "+
		"and in the part faults (default true only for groups, conditions and transactions)", func(text string) error {
		wanted, err := strconv.ParseBool(text)
		c.release = &wanted
		return err
	})
	f.Func("binary", "also measure the Kiloraft `NAME=PATH` in the workloads and the parts guarded, calls, "+
		"everyday, groups, expiry, overload, conditions, transactions and large; may be repeated; "+
		"the commit of an earlier release is built from the git history", c.addBinary)
	bounded(f, &c.memoryMiB, "memory-mib", 512, 64, 1<<20, "where etcd is compared with one Kiloraft, its --memory is `N` MiB; "+
		"not in the parts calls, everyday, overload, sustained and standby")
	bounded(f, &c.rounds, "rounds", 3, 1, 100, "measure each figure `N` times")
	bounded(f, &c.keys, "keys", 100_000, 1000, 100_000_000, "`N` different keys")
	seconds := f.Float64("seconds", 4, "measure each figure for `SECONDS`")
	f.finish("seconds", func() error {
		c.duration = time.Duration(*seconds * float64(time.Second))
		return checkBounds(c.duration, 100*time.Millisecond, time.Hour)
	})
	f.Func("kubernetes-version", "all parts send the load of this `VERSION` of Kubernetes: 1.33, 1.34 or 1.37 "+
		"(default 1.34 for the part kubernetes, and 1.33 for the others)", func(text string) error {
		c.kubernetesVersion = kubernetes.Version(text)
		return checkChoices([]string{text}, kubernetes.Versions())
	})
	f.StringVar(&c.charts, "charts", "", "draw charts of the results into this `FOLDER`")
	f.text("o", "table", "`FORMAT` of the report: table or json", func(text string) error {
		c.json = text == "json"
		return checkChoices([]string{text}, []string{"table", "json"})
	})
}

func (c *config) chooseClients(text string) (err error) {
	workloads, guarded := text, text
	if text == "" {
		workloads, guarded = workloadClients, guardedClients
	}
	if c.clients, err = splitNumbers(workloads, 1, 100_000); err != nil {
		return err
	}
	c.guarded.clients, err = splitNumbers(guarded, 1, 100_000)
	return err
}

// flags declares each flag together with its bounds.
type flags struct {
	*flag.FlagSet
	finishers []func() error
}

// finish adds a function that checks or converts a flag after all were read.
func (f *flags) finish(name string, finisher func() error) {
	f.finishers = append(f.finishers, func() error {
		if err := finisher(); err != nil {
			return fmt.Errorf("-%s: %w", name, err)
		}
		return nil
	})
}

// text declares a flag whose value, or else its default, is given to set.
func (f *flags) text(name, value, usage string, set func(string) error) {
	text := f.String(name, value, usage)
	f.finish(name, func() error { return set(*text) })
}

func (f *flags) numbers(list *[]int, name, value string, least, most int, usage string) {
	f.text(name, value, usage, func(text string) (err error) {
		*list, err = splitNumbers(text, least, most)
		return err
	})
}

// choices declares a flag that selects some names, by default all.
func (f *flags) choices(chosen *[]string, name string, all []string, usage string) {
	f.text(name, strings.Join(all, ","), usage, func(text string) error {
		*chosen = strings.Split(text, ",")
		return checkChoices(*chosen, all)
	})
}

func bounded[N int | uint64 | time.Duration](f *flags, target *N, name string, value, least, most N, usage string) {
	switch target := any(target).(type) {
	case *int:
		f.IntVar(target, name, int(value), usage)
	case *uint64:
		f.Uint64Var(target, name, uint64(value), usage)
	case *time.Duration:
		f.DurationVar(target, name, time.Duration(value), usage)
	}
	f.finish(name, func() error { return checkBounds(*target, least, most) })
}

func checkBounds[N int | uint64 | time.Duration](value, least, most N) error {
	if value < least || value > most {
		return fmt.Errorf("it is %v and must be between %v and %v", value, least, most)
	}
	return nil
}

func checkChoices(chosen, all []string) error {
	for _, name := range chosen {
		if !slices.Contains(all, name) {
			return fmt.Errorf("%q is not one of %s", name, strings.Join(all, ","))
		}
	}
	return nil
}

func splitNumbers(text string, least, most int) (list []int, err error) {
	for one := range strings.SplitSeq(text, ",") {
		n, err := strconv.Atoi(one)
		if err != nil || n < least || n > most {
			return nil, fmt.Errorf("%q is not a number from %d to %d", one, least, most)
		}
		list = append(list, n)
	}
	return list, nil
}
