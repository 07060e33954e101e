// Package stores tests that today's binary opens the stores of every release, whole. The releases' own binaries
// and packages write them; the programs in testdata are built against those packages.
//
//	make releases
//	go test -tags releases ./test/releases/stores -run KilledUnderLoad -count 20
//	go test -tags releases ./test/releases/stores -run ReplicasStayEqual -seeds 100
//	go test -tags releases ./test/releases/stores -run LargeStore -v -timeout 30m -mebibytes 1024
//
// The last one measures the time and the memory of a conversion.
//
// `make arm64-test` moves stores between today's binaries for two architectures instead.
package stores
