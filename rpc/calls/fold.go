package calls

import "strings"

const (
	// More than siblingsMax prefixes of one source below one parent are taken to contain an ID.
	siblingsMax = 16
	// A row with more than 1/outlierDivisor of its siblings' sum, by any measure, keeps its prefix.
	outlierDivisor = 8
	// kubernetesPrefix is followed by a resource, which is all that tells kube-apiserver's calls apart.
	kubernetesPrefix = "/registry/"
)

// foldIDs sums the rows of a caller with keys like users/ID/profile under "users/*", and like ID/profile under "*".
// Each alone would rank below callers that do far less. Only eligible rows are folded.
func (t table) foldIDs(eligible func(*sums) bool) {
	for segments := prefixSegments - 1; segments >= 0; segments-- {
		siblings := map[rowKey][]rowKey{}
		for key, s := range t {
			if eligible(s) && !strings.HasPrefix(key.prefix, kubernetesPrefix) {
				parent := rowKey{key.source, string(firstSegments([]byte(key.prefix), segments)) + others}
				siblings[parent] = append(siblings[parent], key)
			}
		}
		for parent, keys := range siblings {
			if len(keys) > siblingsMax {
				t.fold(keys, parent)
			}
		}
	}
}

// fold moves the rows of keys into that of parent, except for outliers.
func (t table) fold(keys []rowKey, parent rowKey) {
	kept := map[rowKey]bool{parent: true}
	for _, measure := range measures {
		var total uint64
		for _, key := range keys {
			total += measure(t[key])
		}
		for _, key := range keys {
			if measure(t[key]) > total/outlierDivisor {
				kept[key] = true
			}
		}
	}
	for _, key := range keys {
		if !kept[key] {
			t.row(parent).add(t[key])
			delete(t, key)
		}
	}
}
