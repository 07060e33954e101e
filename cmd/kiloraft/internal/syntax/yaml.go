package syntax

import (
	"bytes"
	"fmt"
	"io"

	"go.yaml.in/yaml/v3"
)

// OnlyDocument returns the only document of a text of YAML that is not empty, or a null.
func OnlyDocument(content []byte) (_ *yaml.Node, err error) {
	only := &yaml.Node{}
	for decoder := yaml.NewDecoder(bytes.NewReader(content)); err == nil; {
		var document yaml.Node
		switch err = decoder.Decode(&document); {
		case err == io.EOF:
			return only, nil
		case err != nil || document.Content[0].ShortTag() == "!!null":
		case only.IsZero():
			only = document.Content[0]
		default:
			err = fmt.Errorf("line %d: a second document begins; remove the ---", document.Line)
		}
	}
	return nil, err
}

// Unaliased returns the node of YAML that an alias stands for, and any other one itself.
func Unaliased(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}
