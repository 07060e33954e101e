package dropin

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/input"
)

// Flags is etcd's configuration, from whichever source.
type Flags struct {
	known   map[string]definition
	given   map[string]string // by the name in the table; a boolean is "true" or "false"
	unknown []string          // names of variables, or of keys in the file

	fileKeys int // that were read
}

// Parse reads a command line, and variables in the form of os.Environ. It returns flag.ErrHelp after -h.
func Parse(args, environment []string) (*Flags, error) {
	f := &Flags{known: byName(), given: map[string]string{}}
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
	if err != nil {
		return nil, err
	}
	for name, d := range f.known {
		if d.treatment == own && name == d.name && !f.Given(name) {
			f.given[name] = input.Clean(variables[cli.EnvName(name)])
		}
	}
	return f, f.checkRefused()
}

func (f *Flags) readArguments(args []string) error {
	if len(args) > 0 && (args[0] == "gateway" || args[0] == "grpc-proxy") {
		return fmt.Errorf("there is no %s; give clients the members' URLs, or run that of etcd itself", args[0])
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
		if !isEtcds {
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
	f.given[d.name] = value
	return nil
}

// changed returns the flags with a treatment whose value is not the default, sorted.
func (f *Flags) changed(t treatment) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.given)), func(name string) bool {
		return f.known[name].treatment != t || f.Text(name) == f.known[name].fallback
	})
}

func (f *Flags) checkRefused() error {
	if names := f.changed(refused); len(names) > 0 {
		return fmt.Errorf("--%s is not supported: %s", names[0], f.known[names[0]].note)
	}
	return nil
}

// LogIgnored logs what has no effect. It leaves the values out, because some are passwords.
func (f *Flags) LogIgnored(log *slog.Logger) {
	if names := f.changed(ignored); len(names) > 0 {
		log.Info("these flags of etcd have no effect on Kiloraft", "flags", names)
	}
	if len(f.unknown) > 0 {
		log.Warn("these variables or keys of the configuration are unknown, and have no effect", "names", f.unknown)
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

// list returns the elements of a flag between commas, each once.
func (f *Flags) list(name string) (elements []string) {
	for element := range strings.SplitSeq(f.Text(name), ",") {
		if element = input.Clean(element); element != "" && !slices.Contains(elements, element) {
			elements = append(elements, element)
		}
	}
	return elements
}
