// Package ycsb configures package bench for the core workload of the Yahoo! Cloud Serving Benchmark:
//
//	properties, ok := ycsb.Named("a") // or ycsb.Parse, for a file
//	err := properties.Apply("a", &config)
//
// The properties have YCSB's defaults and meanings. A record is one key, whose value has all fields, so every operation
// reads or writes whole records. A property that the run does not honor is listed in bench.Core.Ignored. A value that
// has no meaning, or that asks for another load than the run would make, is an error.
package ycsb
