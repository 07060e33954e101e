package ycsb

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/kiloraft/kiloraft/bench"
)

func defaults() bench.Config {
	return bench.Config{Keys: 77, Clients: 5, Warmup: time.Second, Duration: time.Minute, Timeout: time.Second}
}

func apply(file string) (bench.Config, error) {
	c := defaults()
	p, err := Parse([]byte(file))
	if err == nil {
		err = p.Apply("file", &c)
	}
	return c, err
}

func TestNamedWorkloads(t *testing.T) {
	for name, want := range map[string]map[string]float64{
		"a": {"read": 0.5, "update": 0.5}, "B": {"read": 0.95, "update": 0.05}, "workloadc": {"read": 1},
		"d": {"read": 0.95, "insert": 0.05}, "e": {"scan": 0.95, "insert": 0.05},
		"f": {"read": 0.5, "read-modify-write": 0.5},
	} {
		c := defaults()
		p, ok := Named(name)
		if err := p.Apply(name, &c); err != nil || !ok || c.Check() != nil || !maps.Equal(c.Fractions(), want) ||
			c.ValueBytes != 1000 || c.Keys != 77 || c.Core.Ordered || len(c.Core.Ignored) > 0 ||
			(c.Distribution == bench.Latest) != (name == "d") || (c.Distribution == bench.Zipfian) == (name == "d") ||
			(name == "e" && c.Core.ScanRows != bench.Lengths{Min: 1, Max: 100}) {
			t.Errorf("%s: %v: %+v", name, err, c)
		}
	}
	if _, ok := Named("g"); ok {
		t.Error("there is a workload g")
	}
}

func TestFormsOfAFile(t *testing.T) {
	const plain = "recordcount=5000\nreadproportion=0.5\nrequestdistribution=latest\n"
	want, err := apply(plain)
	if err != nil || want.Keys != 5000 || want.Distribution != bench.Latest ||
		want.Mix != (bench.Mix{bench.OpGet: 0.5, bench.OpPut: 0.05}) { // updates have their default
		t.Fatalf("%+v: %v", want, err)
	}
	wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(plain)
	continued := "recordcount=50\\\n    00\nreadproportion=\\\n\t0.5\nrequestdistribution=latest\\"
	for _, file := range []string{
		"\ufeff" + plain, wide, strings.ReplaceAll(plain, "\n", " \t\r\n"), strings.TrimSpace(plain),
		"# a\\\n  ! M\xfcller ${x\n\n" + plain, "recordcount=1\n\ufeff# joined\n\ufeff" + plain,
		"  recordcount : 5,000\nreadproportion .5\nrequestdistribution\t=\t\"Latest\"\n",
		strings.ReplaceAll(plain, "\n", "\r"), continued, strings.ReplaceAll(continued, "\n", "\r\n"),
		plain + "workload=core\n", plain + "readproportion=0.500\nexponential.percentile=95.000\n",
		plain + "workload=com.yahoo.ycsb.workloads.CoreWorkload\nreadallfields=TRUE\ninsertstart=0\ninsertcount=5000\n",
	} {
		if got, err := apply(file); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v: %v", file, got, err)
		}
	}
}

func TestAPointInAProportionIsTheDecimalPoint(t *testing.T) {
	c, err := apply("readproportion=1.000\nupdateproportion=0.000\nscanproportion=0.250\nhotspotopnfraction=1.000")
	if err != nil || c.Mix != (bench.Mix{bench.OpGet: 1, bench.OpScan: 0.25}) || c.Core.HotOps != 1 {
		t.Errorf("%+v: %v", c, err)
	}
}

func TestEveryProperty(t *testing.T) {
	got, err := apply(`recordcount=10
operationcount=20
threadcount=3
target=40
maxexecutiontime=50
readproportion=1
updateproportion=2
insertproportion=3
scanproportion=4
readmodifywriteproportion=5
requestdistribution=hotspot
hotspotdatafraction=0.1
hotspotopnfraction=0.9
exponential.percentile=90
exponential.frac=0.5
insertorder=ordered
fieldcount=2
fieldlength=30
minfieldlength=4
fieldlengthdistribution=zipfian
minscanlength=6
maxscanlength=7
scanlengthdistribution=zipfian`)
	want := bench.Config{Workload: bench.YCSB, Keys: 10, Ops: 20, Clients: 3, Rate: 40, Duration: 50 * time.Second,
		Timeout: time.Second, Mix: bench.Mix{1, 2, 3, 4, 5}, Distribution: bench.Hotspot, ValueBytes: 60,
		Core: bench.Core{Name: "file", Ordered: true, Fields: 2,
			FieldBytes: bench.Lengths{Min: 4, Max: 30, Zipfian: true},
			ScanRows:   bench.Lengths{Min: 6, Max: 7, Zipfian: true}, HotKeys: 0.1, HotOps: 0.9, RecentPercent: 90,
			RecentKeys: 0.5, Ignored: map[string]string{}}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v: %v", got, err)
	}
}

func TestPropertiesThatAreNotHonoredAreNamed(t *testing.T) {
	c, err := apply("readproportoin=1\nwriteallfields=false\ndataintegrity=true\ninsertstart=5\ntable=usertable\nredis.host=x")
	want := []string{"dataintegrity", "insertstart", "readproportoin", "redis.host", "writeallfields"}
	if got := slices.Sorted(maps.Keys(c.Core.Ignored)); err != nil || !slices.Equal(got, want) {
		t.Errorf("%q: %v", got, err)
	}
}

func TestWrongFiles(t *testing.T) {
	for file, want := range map[string]string{
		"":                                     "right file",
		`{"readproportion": 1}`:                "right file",
		"readproportion=0,5":                   `readproportion is "0,5"`,
		"readproportion=NaN":                   "readproportion",
		"readproportion=-1":                    "readproportion",
		"readproportion=0.5 # half":            "a comment needs a line of its own",
		"readproportion=0\nupdateproportion=0": "all other proportions",
		"recordcount=1.000":                    "recordcount",
		"recordcount=":                         "recordcount",
		"requestdistribution=normal":           "latest",
		"fieldlengthdistribution=histogram":    "fieldlengthdistribution",
		"minscanlength=9\nmaxscanlength=8":     "minscanlength",
		"fieldlength=1000000":                  "times fieldcount",
		"workload=TimeSeriesWorkload":          "CoreWorkload",
		`table=\u12`:                           "property file",
	} {
		if _, err := apply(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", file, err)
		}
	}
}

// Whatever a file says, it is refused or it is a valid run.
func FuzzProperties(f *testing.F) {
	f.Add("recordcount=10\nfieldlength : 5\\\n0\nrequestdistribution hotspot\nthreadcount=2\ntarget=1")
	f.Fuzz(func(t *testing.T, file string) {
		if c, err := apply(file); err == nil && c.Check() != nil {
			t.Error(c.Check())
		}
	})
}

// Any file gives an error or a workload with operations.
func FuzzParse(f *testing.F) {
	f.Add([]byte("\ufeff# c\r\nreadproportion : 0.5\nfieldlength=4\\\n  00\n"))
	f.Fuzz(func(t *testing.T, file []byte) {
		c := defaults()
		if p, err := Parse(file); err == nil && p.Apply("file", &c) == nil && len(c.Fractions()) == 0 {
			t.Errorf("%q has no operations", file)
		}
	})
}
