package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/syntax"
	"github.com/kiloraft/kiloraft/internal/input"
)

const (
	configFlag = "config"
	// configKeysMax is far above the number of flags. By aliases each key can be as large as the file.
	configKeysMax = 128
)

// AddConfigFlag adds --config, a file that sets the command's own flags and --certs-dir.
func (cc *Context) AddConfigFlag(cmd *cobra.Command) {
	cmd.Flags().Var(cc.PathFlag(&cc.configFile), configFlag,
		"read flags from a YAML `FILE` with entries such as \"store: /data\"; command-line flags and environment "+
			"variables take precedence")
}

// setFlagsFromFile sets the flags that neither the command line nor a variable has set.
func (cc *Context) setFlagsFromFile(cmd *cobra.Command) error {
	if cc.configFile == "" || cmd.Flags().Lookup(configFlag) == nil {
		return nil
	}
	f, err := os.Open(cc.configFile)
	if err != nil {
		return Usagef("--config: %v", err)
	}
	defer f.Close()
	entries, err := parseConfig(f)
	for i := 0; i < len(entries) && err == nil; i++ {
		if err = cc.setFlagFromEntry(cmd, entries[i]); err != nil {
			err = fmt.Errorf("line %d: %w", entries[i].line, err)
		}
	}
	if err != nil {
		return Usagef("%s: %v", cc.configFile, err)
	}
	return nil
}

func (cc *Context) setFlagFromEntry(cmd *cobra.Command, e configEntry) error {
	flag := cmd.LocalFlags().Lookup(e.flag)
	if e.flag == "certs-dir" {
		flag = cmd.Flags().Lookup(e.flag)
	}
	switch {
	case strings.Contains(e.flag, "."):
		return fmt.Errorf("%q is not a flag; to change a cluster setting, run `kiloraft settings set`", e.flag)
	case flag == nil || e.flag == configFlag || e.flag == "help":
		return fmt.Errorf("%q is not a flag that this file can set", e.flag)
	case flag.Changed || (e.isNull && e.flag != StoreKeyFlag): // see ErrEmptyStoreKeyFile
		return nil
	}
	if err := cmd.Flags().Set(e.flag, e.text); err != nil {
		return flagSyntaxError(err)
	}
	cc.flagsFromFile = append(cc.flagsFromFile, e)
	return nil
}

// configEntry is a key of the file.
type configEntry struct {
	flag, text string
	isNull     bool // as if the key were not there
	line       int
}

func parseConfig(file io.Reader) (entries []configEntry, err error) {
	mapping, err := readDocument(file)
	if err != nil || mapping.ShortTag() == "!!null" {
		return nil, err
	}
	if mapping.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("line %d: expected the name of a flag, a colon, a space and the value", mapping.Line)
	}
	if len(mapping.Content) > 2*configKeysMax {
		return nil, fmt.Errorf("it has more than %d keys; is it the right file?", configKeysMax)
	}
	for pair := range slices.Chunk(mapping.Content, 2) {
		name := strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(pair[0].Value, "--")), "_", "-")
		e := configEntry{flag: name, isNull: pair[1].ShortTag() == "!!null", line: pair[0].Line}
		if i := slices.IndexFunc(entries, func(other configEntry) bool { return other.flag == name }); i >= 0 {
			return nil, fmt.Errorf("line %d: %q is already in line %d", e.line, name, entries[i].line)
		}
		if e.text, err = FlagTextOf(pair[1]); err != nil {
			return nil, fmt.Errorf("line %d: %q %w", e.line, name, err)
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// readDocument returns the only document of a file that is not empty, or a null.
func readDocument(file io.Reader) (*yaml.Node, error) {
	content, err := input.ReadAll(file)
	if err == nil {
		content, err = input.DecodeText(content)
	}
	if err != nil {
		return nil, err
	}
	return syntax.OnlyDocument(content)
}

// FlagTextOf returns a value of YAML as a flag would have it.
func FlagTextOf(value *yaml.Node) (string, error) {
	elements := []*yaml.Node{value}
	if value = syntax.Unaliased(value); value.Kind == yaml.SequenceNode {
		elements = value.Content
	}
	var texts []string
	size := 0
	for _, e := range elements {
		if e = syntax.Unaliased(e); e.Kind != yaml.ScalarNode {
			return "", errors.New("must be a value, or a list of values")
		}
		size += len(e.Value)
		if size > input.FileBytesMax {
			return "", errors.New("is larger than 1 MiB with its aliases")
		}
		if e.Tag != "!!null" {
			texts = append(texts, e.Value)
		}
	}
	return strings.Join(texts, ","), nil
}
