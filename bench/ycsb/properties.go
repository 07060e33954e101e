package ycsb

import (
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/magiconair/properties"

	"github.com/kiloraft/kiloraft/internal/input"
)

// Properties are the values of a workload, by name.
type Properties map[string]string

// named has the workloads that come with YCSB. Its files also ask for 1,000 records and 1,000 operations, which users
// are expected to override.
var named = map[string]Properties{
	"a": {"readproportion": "0.5", "updateproportion": "0.5"},
	"b": {"readproportion": "0.95", "updateproportion": "0.05"},
	"c": {"readproportion": "1"},
	"d": {"readproportion": "0.95", "insertproportion": "0.05", "requestdistribution": "latest"},
	"e": {"scanproportion": "0.95", "insertproportion": "0.05", "maxscanlength": "100"},
	"f": {"readproportion": "0.5", "readmodifywriteproportion": "0.5"},
}

// Named returns one of the workloads a to f, which may also be called like their files: workloada.
func Named(name string) (Properties, bool) {
	own, ok := named[strings.TrimPrefix(strings.ToLower(name), "workload")]
	p := Properties{"readproportion": "0", "updateproportion": "0", "requestdistribution": "zipfian"}
	maps.Copy(p, own)
	return p, ok
}

// Parse reads a file in the format of Java's properties. As there, the last value of a name counts.
func Parse(content []byte) (Properties, error) {
	// Not DecodeText: Java's own encoding is Latin-1, and comments may use it. Line ends become LF, because the library
	// ends a continued line at the LF of a CRLF.
	text := []byte(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(input.Decode(content))))
	if err := input.CheckFirstLine(text); err != nil {
		return nil, err
	}
	loader := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	file, err := loader.LoadBytes(append(text, '\n'))
	if err != nil {
		return nil, fmt.Errorf("must be a property file: %w", err)
	}
	p := Properties{}
	for _, name := range file.Keys() {
		value, _ := file.Get(name)
		if name = input.Clean(name); name != "" && !strings.HasPrefix(name, "#") { // a comment after a byte order mark
			p[name] = input.Clean(value)
		}
	}
	if len(p) == 0 {
		return nil, errors.New("must have properties, like readproportion=0.95; is it the right file?")
	}
	return p, nil
}
