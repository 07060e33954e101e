package dropin

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/input"
)

// etcdLocalityVariable is what people write among etcd's variables. KILORAFT_LOCALITY overrides it.
const etcdLocalityVariable = "ETCD_LOCALITY"

// Flags is etcd's configuration, from whichever source.
type Flags struct {
	// Localities has each value of --locality, which may be repeated.
	Localities []string

	known   map[string]definition
	given   map[string]string // by the name in the table; a boolean is "true" or "false"
	unknown []string          // names of variables, or of keys in the file

	resolver resolver
}

// Parse reads a command line, and variables in the form of os.Environ. It returns flag.ErrHelp after -h.
func Parse(args, environment []string) (*Flags, error) {
	f := &Flags{known: byName(), given: map[string]string{}, resolver: net.DefaultResolver}
	if err := f.readArguments(args); err != nil || f.On("version") {
		return f, err
	}
	variables := map[string]string{}
	for _, entry := range environment {
		if name, value, _ := strings.Cut(entry, "="); input.Clean(value) != "" {
			variables[name] = value
		}
	}
	var err error
	if path := cmp.Or(f.Text("config-file"), input.Clean(variables["ETCD_CONFIG_FILE"])); path != "" {
		maps.DeleteFunc(f.given, func(name, _ string) bool { return f.known[name].treatment != own })
		err = f.readFile(path)
	} else {
		err = f.readVariables(variables)
	}
	err = cmp.Or(err, f.readSwitch("standby", variables, cli.EnvName("standby"), etcdStandbyVariable),
		f.readSwitch("skip-v2-keys", variables, cli.EnvName("skip-v2-keys")), f.checkStoreKeyFile(environment, variables))
	if err != nil {
		return nil, err
	}
	locality := input.Clean(cmp.Or(variables[cli.EnvName("locality")], variables[etcdLocalityVariable]))
	if locality != "" && !f.Given("locality") {
		f.Localities, f.given["locality"] = []string{locality}, locality
	}
	for name, d := range f.known {
		if d.treatment == own && !d.boolean && name == d.name && !f.Given(name) {
			f.given[name] = input.Clean(variables[cli.EnvName(name)])
		}
	}
	if f.On("check") { // which lists all refusals
		return f, nil
	}
	return f, f.refuse(refused)
}

// readSwitch sets one of Kiloraft's own boolean flags from variables, unless the command line or the file has.
func (f *Flags) readSwitch(flag string, variables map[string]string, names ...string) error {
	for _, name := range names {
		if value, ok := variables[name]; ok && !f.Given(flag) {
			if err := f.set(f.known[flag], value); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	return nil
}

func (f *Flags) readArguments(args []string) error {
	if len(args) > 0 && (args[0] == "gateway" || args[0] == "grpc-proxy") {
		return fmt.Errorf("there is no %s command; point clients at the members' URLs, or run it with etcd's binary",
			args[0])
	}
	set := flag.NewFlagSet("etcd", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	for name, d := range f.known {
		define := set.Func
		if d.boolean {
			define = set.BoolFunc
		}
		define(name, "", func(value string) error { return f.set(d, value) })
	}
	if err := set.Parse(args); err != nil {
		return err
	}
	if set.NArg() > 0 {
		return fmt.Errorf("%q is not a valid flag; a boolean is written --flag=false", set.Arg(0))
	}
	return nil
}

// readVariables refuses a variable that contradicts a flag, as etcd does: either may be the one that restricts access.
func (f *Flags) readVariables(variables map[string]string) error {
	for _, variable := range slices.Sorted(maps.Keys(variables)) {
		name, isEtcds := strings.CutPrefix(variable, "ETCD_")
		if !isEtcds || variable == etcdStandbyVariable || variable == etcdLocalityVariable {
			continue
		}
		d, known := f.known[strings.ReplaceAll(strings.ToLower(name), "_", "-")]
		if !known || d.treatment == own || d.name == "version" { // images name their release in ETCD_VERSION
			f.unknown = append(f.unknown, variable)
			continue
		}
		earlier, given := f.given[d.name]
		if err := f.set(d, variables[variable]); err != nil {
			return fmt.Errorf("%s: %w", variable, err)
		}
		if given && earlier != f.given[d.name] {
			return fmt.Errorf("the conflicting environment variable %s differs from --%s; set only one", variable, d.name)
		}
	}
	return nil
}

func (f *Flags) set(d definition, value string) error {
	if value = input.Clean(value); d.boolean {
		on, err := input.ParseBool(value)
		if err != nil {
			return errors.New("must be true or false")
		}
		value = strconv.FormatBool(on)
	}
	if n, err := strconv.ParseUint(value, 0, 64); d.number && err == nil {
		value = strconv.FormatUint(n, 10)
	}
	if d.name == "locality" {
		f.Localities = append(f.Localities, value)
	}
	f.given[d.name] = value
	return nil
}

// changed returns the flags with a treatment whose value is not the default, sorted.
func (f *Flags) changed(t treatment) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.given)), func(name string) bool {
		return f.known[name].treatment != t || !f.isChanged(name)
	})
}

// refuse returns an error for each flag that has a treatment.
func (f *Flags) refuse(t treatment) (err error) {
	for _, name := range f.changed(t) {
		err = errors.Join(err, cli.Usagef("--%s is not supported: %s", name, f.known[name].note))
	}
	return err
}

// LogIgnored logs what has no effect. It leaves the values out, because some are passwords.
func (f *Flags) LogIgnored(log *slog.Logger) {
	if names := append(f.changed(ignored), f.changed(leftOver)...); len(names) > 0 {
		log.Info("ignoring etcd flags that have no effect on Kiloraft", "flags", names)
	}
	if len(f.unknown) > 0 {
		log.Warn("ignoring unknown environment variables or configuration keys", "names", f.unknown)
	}
}

// Given reports whether a flag has a value that is not empty.
func (f *Flags) Given(name string) bool { return f.given[name] != "" }

// Text returns the value of a flag, or its default. The flag is in the table.
func (f *Flags) Text(name string) string {
	d, known := f.known[name]
	if !known {
		panic("the table lacks --" + name)
	}
	return cmp.Or(f.given[name], d.fallback)
}

// On returns the value of a boolean flag.
func (f *Flags) On(name string) bool { return f.Text(name) == "true" }

// isChanged reports whether a flag has another value than its default.
func (f *Flags) isChanged(name string) bool { return f.Text(name) != f.known[name].fallback }

// isEmptied reports whether a flag was given with an empty value. For most flags that is the default.
func (f *Flags) isEmptied(name string) bool {
	value, given := f.given[name]
	return given && value == ""
}

// number returns the value of a flag. It is math.MaxInt32 if there is none, or a higher one.
func (f *Flags) number(name string) (int, error) {
	n, err := strconv.ParseUint(cmp.Or(f.Text(name), strconv.Itoa(math.MaxInt32)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("--%s must be a number, got %q", name, f.Text(name))
	}
	return int(min(n, math.MaxInt32)), nil
}

// list returns the elements of a flag between commas, each once.
func (f *Flags) list(name string) (elements []string) {
	for element := range strings.SplitSeq(f.Text(name), ",") {
		if element = input.Clean(element); element != "" && !slices.Contains(elements, element) {
			elements = append(elements, element)
		}
	}
	return elements
}
