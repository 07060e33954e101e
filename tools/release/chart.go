package main

import (
	"maps"
	"regexp"
)

var chartVersion = regexp.MustCompile(`(?m)^(version|appVersion): .*`)

// chartFile leaves out whatever else lies in the folder, such as the keys of someone who has tried a manifest there.
var chartFile = regexp.MustCompile(`^(Chart\.yaml|values\.(yaml|schema\.json)|templates/[^/]+\.(yaml|tpl|txt)|` +
	`grafana-dashboard\.json|prometheus-alerts\.yaml)$`)

// writeChart writes what `helm package` would, but with the release's time.
func (r release) writeChart() error {
	files, err := readTree(deployDir)
	if err != nil {
		return err
	}
	maps.DeleteFunc(files, func(name string, _ file) bool { return !chartFile.MatchString(name) })
	files["Chart.yaml"] = regular(chartVersion.ReplaceAll(files["Chart.yaml"].content, []byte("$1: "+r.version)))
	return r.write("kiloraft-"+r.version+".tgz", gzipped(files.below("kiloraft").tar(r.time)))
}
