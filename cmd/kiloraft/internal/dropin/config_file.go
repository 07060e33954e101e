package dropin

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/syntax"
	"github.com/kiloraft/kiloraft/internal/input"
)

const (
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

// securityFlags matches the flags that a section of security can set. etcd ignores a key that is indented by mistake.
var securityFlags = regexp.MustCompile(`cert|key-file|ca-file|crl-file|tls|cipher|san-verification`)

// restrictingKeys restrict access in etcd and have no flag, so they would pass as unknown. The last three are fields of
// etcd's configuration that its decoder fills by their names. Each has its advice.
var restrictingKeys = map[string]string{
	"client-transport-security.allowed-cn": "use allowed-hostname, or users with client-cert-auth",
	"clienttlsinfo":                        "use client-transport-security, which also takes crl-file",
	"peertlsinfo":                          "use peer-transport-security, which also takes crl-file",
	"hostwhitelist":                        "browser requests are checked against the advertised hosts",
}

// readFile reads etcd's YAML or JSON. As in etcd, an unknown key is no error, and the last of repeated keys counts.
func (f *Flags) readFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("--config-file: %w", err)
	}
	defer file.Close()
	content, err := input.ReadAll(file)
	if err == nil {
		err = f.parseFile(content)
	}
	if err != nil {
		return fmt.Errorf("--config-file %s: %w", path, err)
	}
	return nil
}

func (f *Flags) parseFile(content []byte) error {
	content, err := input.DecodeText(content)
	if err != nil {
		return err
	}
	var document yaml.Node
	if err := yaml.Unmarshal(content, &document); err != nil || len(document.Content) == 0 {
		return err
	}
	r := &fileReader{Flags: f, ofSection: map[string]bool{}}
	return r.readMapping("", document.Content[0])
}

// fileReader is one pass over the file.
type fileReader struct {
	*Flags
	keys int // that were read
	// ofSection has the flags that a section has set. etcd reads them only there, so no other key may undo that.
	ofSection map[string]bool
}

func (f *fileReader) readMapping(section string, mapping *yaml.Node) error {
	if mapping.Kind != yaml.MappingNode && mapping.Tag != "!!null" {
		return fmt.Errorf("line %d: expected keys with values, like `name: a`", mapping.Line)
	}
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		key, value := strings.ToLower(mapping.Content[i].Value), syntax.Unaliased(mapping.Content[i+1])
		var err error
		f.keys++
		switch {
		case f.keys > fileKeysMax:
			err = fmt.Errorf("it has more than %d keys; is it the right file?", fileKeysMax)
		case key == "<<":
			err = f.merge(section, value)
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

// merge reads the value of the key <<. Of several mappings the first counts.
func (f *fileReader) merge(section string, value *yaml.Node) error {
	if value.Kind != yaml.SequenceNode {
		return f.readMapping(section, value)
	}
	for _, mapping := range slices.Backward(value.Content) {
		if err := f.readMapping(section, syntax.Unaliased(mapping)); err != nil {
			return err
		}
	}
	return nil
}

func (f *fileReader) readKey(section, key string, value *yaml.Node) error {
	for _, prefix := range sections[section] {
		d, known := f.known[prefix+key]
		if !known || d.name == "version" || d.name == "check" {
			continue
		}
		if strings.HasSuffix(section, "-security") && !securityFlags.MatchString(d.name) {
			continue
		}
		if section == "" && f.ofSection[d.name] {
			break
		}
		text, err := textOf(d, value)
		if err == nil && (text != "" || d.name == cli.StoreKeyFlag || (value.Tag == "!!str" && !d.boolean)) {
			f.ofSection[d.name] = section != "" && text != ""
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
		return fmt.Errorf("line %d: %s is not supported; remove it: %s", value.Line, name, advice)
	}
	f.unknown = append(f.unknown, fmt.Sprintf("%.100s", name))
	return nil
}

// textOf returns a value as its flag would have it. Helm writes large numbers like 1.048576e+07, and etcd takes a
// duration in nanoseconds.
func textOf(d definition, value *yaml.Node) (string, error) {
	var n uint64
	var nanoseconds int64
	switch isNumber := value.Tag == "!!int" || value.Tag == "!!float"; {
	case isNumber && d.number && value.Decode(&n) == nil:
		return strconv.FormatUint(n, 10), nil
	case isNumber && d.duration && value.Decode(&nanoseconds) == nil:
		return time.Duration(nanoseconds).String(), nil
	}
	return cli.FlagTextOf(value)
}
