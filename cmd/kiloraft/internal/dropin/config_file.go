package dropin

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/input"
)

const (
	fileBytesMax = 1 << 20
	// fileKeysMax counts a key each time that an alias repeats it. etcd has about 150.
	fileKeysMax = 2000
)

// sections has, for each nested mapping of the file, the prefixes that turn its keys into flags. The first that gives a
// known flag counts.
var sections = map[string][]string{
	"":                          {""},
	"client-transport-security": {"", "client-", "client-cert-"},
	"peer-transport-security":   {"peer-", "peer-cert-", ""},
	"socket-options":            {"socket-"},
	"discovery-config":          {"discovery-"},
}

// restrictingKeys restrict access in etcd and have no flag, so they would pass as unknown. The last three are fields of
// etcd's configuration that its decoder fills by their names. Each has its advice.
var restrictingKeys = map[string]string{
	"client-transport-security.allowed-cn": "use allowed-hostname, or users with client-cert-auth",
	"clienttlsinfo":                        "use client-transport-security, which also takes crl-file",
	"peertlsinfo":                          "use peer-transport-security, which also takes crl-file",
	"hostwhitelist":                        "requests of browsers are checked against the advertised hosts",
}

// readFile reads etcd's YAML or JSON. As in etcd, an unknown key is no error, and the last of repeated keys counts.
func (f *Flags) readFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("--config-file: %w", err)
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, fileBytesMax+1))
	if err == nil {
		err = f.parseFile(content)
	}
	if err != nil {
		return fmt.Errorf("--config-file %s: %w", path, err)
	}
	return nil
}

func (f *Flags) parseFile(content []byte) error {
	if len(content) > fileBytesMax {
		return errors.New("it is larger than 1 MiB; is it the right file?")
	}
	content, err := input.DecodeText(content)
	if err != nil {
		return err
	}
	var document yaml.Node
	if err := yaml.Unmarshal(content, &document); err != nil || len(document.Content) == 0 {
		return err
	}
	return f.readMapping("", document.Content[0])
}

func (f *Flags) readMapping(section string, mapping *yaml.Node) error {
	if mapping.Kind != yaml.MappingNode && mapping.Tag != "!!null" {
		return fmt.Errorf("line %d: expected keys with values, like `name: a`", mapping.Line)
	}
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		key, value := strings.ToLower(mapping.Content[i].Value), cli.Unaliased(mapping.Content[i+1])
		var err error
		f.fileKeys++
		switch {
		case f.fileKeys > fileKeysMax:
			err = fmt.Errorf("it has more than %d keys; is it the right file?", fileKeysMax)
		case key == "<<" && value.Line < mapping.Line: // an anchor that stands earlier cannot lead back here
			err = f.readMapping(section, value)
		case key == "<<":
			err = fmt.Errorf("line %d: << needs the anchor of an earlier mapping", mapping.Content[i].Line)
		case section == "" && key != "" && sections[key] != nil:
			err = f.readMapping(key, value)
		default:
			err = f.readKey(section, key, value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *Flags) readKey(section, key string, value *yaml.Node) error {
	for _, prefix := range sections[section] {
		d, known := f.known[prefix+key]
		if !known || d.name == "version" {
			continue
		}
		text, err := cli.FlagTextOf(value)
		if err == nil && text != "" {
			err = f.set(d, text)
		}
		if err != nil && d.treatment != ignored {
			return fmt.Errorf("line %d: %s %w", value.Line, key, err)
		}
		return nil
	}
	name := strings.TrimPrefix(section+"."+key, ".")
	isEmpty := value.Tag == "!!null" || (value.Value == "" && len(value.Content) == 0)
	if advice := restrictingKeys[name]; advice != "" && !isEmpty {
		return fmt.Errorf("line %d: %s is not supported; leave it out: %s", value.Line, name, advice)
	}
	f.unknown = append(f.unknown, fmt.Sprintf("%.100s", name))
	return nil
}
